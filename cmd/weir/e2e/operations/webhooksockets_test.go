//go:build linux

package operations

import (
	"bufio"
	"net"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
	"github.com/weir-agent/weir/internal/format/signing"
	"github.com/weir-agent/weir/internal/test/launchtest"
)

// webhookSocket listens where the unit weir-webhook@.socket would for the port of address.
func webhookSocket(s *webhookSite, address string) *os.File {
	unit, err := os.ReadFile("../../../../deploy/systemd/weir-webhook@.socket")
	s.must(err)
	_, port, _ := strings.Cut(address, ":")
	stream := regexp.MustCompile(`(?m)^ListenStream=(.*)`).FindStringSubmatch(string(unit))[1]
	l, err := net.Listen("tcp", strings.ReplaceAll(stream, "%i", port))
	s.must(err)
	defer l.Close()
	file, err := l.(*net.TCPListener).File()
	s.must(err)
	return file
}

func TestWebhooksWaitForARestartInTheirSockets(t *testing.T) {
	t.Parallel()
	got := &arrivals{count: map[string]int{}}
	s := newWebhookSite(t, func(_ http.ResponseWriter, r *http.Request) { got.note(r) }, "")
	var files []*os.File
	for _, address := range s.listen {
		file := webhookSocket(s, address)
		defer file.Close()
		files = append(files, file)
	}
	for _, end := range []string{"stop", "kill", "last"} {
		waiting := map[string]net.Conn{}
		for provider, address := range s.listen {
			id := provider + "-" + end
			body := `{"id":"` + id + `"}`
			r, err := http.NewRequest(http.MethodPost, "http://"+address, strings.NewReader(body))
			s.must(err)
			signer, err := signing.Parse(s.secret, signing.Named(provider))
			s.must(err)
			signer.Sign(r.Header, id, time.Now(), []byte(body))
			conn, err := net.Dial("tcp", address)
			s.must(err)
			defer conn.Close()
			s.must(conn.SetDeadline(time.Now().Add(2 * time.Minute)))
			s.must(r.Write(conn))
			waiting[id] = conn
		}
		cmd := exec.Command("sh", "-c", `LISTEN_PID=$$ LISTEN_FDS=2 exec "$@"`, "sh", weirtest.Binary(t), "run",
			"--config", s.path("weir.toml"), "--data-dir", s.path("data"), "--admin", "")
		cmd.ExtraFiles = files
		p := launchtest.Start(t, cmd)
		for id, conn := range waiting {
			response, err := http.ReadResponse(bufio.NewReader(conn), nil)
			if err != nil || response.StatusCode != http.StatusOK {
				t.Fatalf("%s got %v, %v", id, response, err)
			}
			response.Body.Close()
			p.Await(id+" at the application", func() bool { return got.of(id) > 0 })
		}
		if end == "kill" {
			p.Kill()
		} else {
			p.Stop()
		}
	}
}
