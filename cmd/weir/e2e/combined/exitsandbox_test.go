//go:build faults && linux

package combined

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/BurntSushi/toml"
	"github.com/nats-io/nkeys"

	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
	"github.com/weir-agent/weir/internal/test/certtest"
	"github.com/weir-agent/weir/internal/test/launchtest"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// leaveTheNetwork gives this goroutine, and the sockets and processes that it creates, a network namespace with only
// loopback. The hosts and ports in a configuration then lead nowhere.
func leaveTheNetwork(t *testing.T) {
	runtime.LockOSThread() // it stays locked, so the thread ends with the goroutine
	launchtest.Missing(t, syscall.Unshare(syscall.CLONE_NEWNET))
	launchtest.Missing(t, exec.Command("ip", "link", "set", "lo", "up").Run())
}

// A sandbox is a directory that stands in for the root and the working directory of a configuration.
type sandbox struct {
	t       *testing.T
	dir     string
	tables  table
	secrets map[string]string // the setting that names each file
}

// A table is decoded TOML.
type table = map[string]any

func newSandbox(t *testing.T, c configuration) *sandbox {
	dir, err := os.MkdirTemp("", "weir") // t.TempDir can exceed the limit of a socket's path
	must(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	s := &sandbox{t: t, dir: dir, secrets: map[string]string{}}
	if _, err := toml.Decode(c.text, &s.tables); err != nil {
		t.Fatalf("%v in:\n%s", err, c.text)
	}
	replaceStrings("", s.tables, s.localize)
	s.save()
	return s
}

// replaceStrings replaces each string in value. A key is dotted, and has no indexes.
func replaceStrings(key string, value any, replace func(key, text string) string) any {
	switch v := value.(type) {
	case string:
		return replace(key, v)
	case table:
		for name := range v {
			v[name] = replaceStrings(strings.TrimPrefix(key+"."+name, "."), v[name], replace)
		}
	case []table:
		for _, one := range v {
			replaceStrings(key, one, replace)
		}
	case []any:
		for i := range v {
			v[i] = replaceStrings(key, v[i], replace)
		}
	}
	return value
}

// notFiles are the settings whose values only look like the path of a file.
var notFiles = []string{"sink.paths", "queue.path", "queue.dead_letter", "connector.queue"}

// localize moves a value from the machine into the sandbox.
func (s *sandbox) localize(key, text string) string {
	path := filepath.Join(s.dir, strings.TrimPrefix(text, "credential:"))
	switch {
	case key == "socket.group":
		return fmt.Sprint(os.Getegid())
	case key == "source.file.paths": // a pattern without a match is a condition
		s.write(strings.ReplaceAll(path, "*", "any"), "")
		return path
	case strings.HasSuffix(key, "_file"):
		s.secrets[path] = key
	}
	if !filepath.IsAbs(text) || slices.Contains(notFiles, key) {
		return text
	}
	must(s.t, os.MkdirAll(filepath.Dir(path), 0o700))
	return path
}

func (s *sandbox) write(path, text string) {
	must(s.t, os.MkdirAll(filepath.Dir(path), 0o700))
	weirtest.WriteFile(s.t, path, text)
}

func (s *sandbox) save() {
	text, err := toml.Marshal(s.tables)
	must(s.t, err)
	s.write(s.dir+"/config.toml", string(text))
}

// env also keeps the libraries of the sinks from the machine's resolver, accounts and database socket.
func (s *sandbox) env() []string {
	return []string{
		"WEIR_CONFIG=config.toml", "WEIDA_CONFIG=config.toml", "HOME=" + s.dir, "TMPDIR=" + s.dir,
		"CREDENTIALS_DIRECTORY=" + s.dir, "GODEBUG=netdns=go", "AWS_EC2_METADATA_DISABLED=true", "PGHOST=" + s.dir,
		"GOMAXPROCS=1", "GOGC=400", // these save CPU time
	}
}

// sections returns the tables like [sink.http], whether they belong to [sink] or to [[sink]].
func (s *sandbox) sections(part, kind string) (found []table) {
	parents, _ := s.tables[part].([]table)
	if single, ok := s.tables[part].(table); ok {
		parents = append(parents, single)
	}
	for _, parent := range parents {
		section, _ := parent[kind].(table)
		if len(section) > 0 { // the full starter has every heading
			found = append(found, section)
		}
	}
	return found
}

func (s *sandbox) writePlaceholders(text string) {
	for path := range s.secrets {
		s.write(path, text)
	}
}

// validSecret is a password, a token, and a signing secret of every scheme.
const validSecret = "whsec_q7Zk2Xv9LmB4tR8cYw1NfH6sJd3PgA5e"

func (s *sandbox) writeValidSecrets() {
	certificate := certtest.Authority(s.t, "weir")
	for path, key := range s.secrets {
		switch {
		case key == "wab.key_file":
			s.write(path, strings.Repeat("5a", 32))
		case key == "sink.nats.credentials_file":
			s.write(path, natsCredentials(s.t))
		case strings.HasSuffix(key, ".key_file"):
			s.write(path, string(certificate.KeyPEM))
		case strings.HasSuffix(key, ".cert_file"), strings.HasSuffix(key, ".ca_file"):
			s.write(path, string(certificate.PEM))
		default:
			s.write(path, validSecret)
		}
	}
}

func natsCredentials(t *testing.T) string {
	user, err := nkeys.CreateUser()
	must(t, err)
	seed, err := user.Seed()
	must(t, err)
	const block = "-----BEGIN %[1]s-----\n%[2]s\n------END %[1]s------\n\n"
	return fmt.Sprintf(block, "NATS USER JWT", "a.b.c") + fmt.Sprintf(block, "USER NKEY SEED", seed)
}

var urlOrigin = regexp.MustCompile(`^https?://[^/?]+`)

// serveSinks redirects each HTTP and OTLP sink to a server that accepts a single record.
func (s *sandbox) serveSinks() {
	for _, section := range slices.Concat(s.sections("sink", "http"), s.sections("sink", "otlp")) {
		preset := section["preset"]
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			switch preset {
			case "elasticsearch", "victorialogs":
				fmt.Fprint(w, `{"errors":false,"items":[{"create":{"status":201}}]}`)
			case "splunk":
				fmt.Fprint(w, `{"text":"Success","code":0}`)
			case "loki", "influxdb":
				w.WriteHeader(http.StatusNoContent)
			}
		}))
		s.t.Cleanup(server.Close)
		section["url"] = urlOrigin.ReplaceAllString(fmt.Sprint(section["url"]), server.URL)
		delete(section, "protocol") // the server does not speak gRPC
	}
	s.save()
}
