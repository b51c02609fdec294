//go:build linux && servers

package commands

import (
	"bytes"
	"compress/gzip"
	"flag"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/weir-agent/weir/internal/test/launch"
	"github.com/weir-agent/weir/internal/test/mysqltest"
	"github.com/weir-agent/weir/internal/test/pgtest"
	"github.com/weir-agent/weir/internal/test/testaddr"
	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/sources/httpsource"
)

var expansionCopies = flag.Int("copies", 1, "how often TestLargestRecordsFitInTheManifestsMemory stores each record")

// largeInput is a request that is as large as its source allows, and grows as much as possible in some conversion.
type largeInput struct {
	path, contentType string
	body              func() []byte
}

const largestExport = 64<<20 - 1<<10

func repeatedIn(prefix, unit, suffix string, size int) []byte {
	return []byte(prefix + strings.Repeat(unit, (size-len(prefix+suffix))/len(unit)) + suffix)
}

func largeRecord(prefix, unit, suffix string) largeInput {
	return largeInput{"/", "text/plain", func() []byte { return repeatedIn(prefix, unit, suffix, httpsource.MaxBodyBytes) }}
}

// largeExport repeats unit within the protobuf fields that have those numbers, outermost first.
func largeExport(unit string, size int, fields ...protowire.Number) largeInput {
	return largeInput{"/v1/logs", "application/x-protobuf", func() []byte {
		var head []byte
		size -= size % len(unit)
		for i := len(fields) - 1; i >= 0; i-- {
			tag := protowire.AppendTag(nil, fields[i], protowire.BytesType)
			head = append(protowire.AppendVarint(tag, uint64(len(head)+size)), head...)
		}
		return append(head, strings.Repeat(unit, size/len(unit))...)
	}}
}

func largeJSONExport(prefix, unit, suffix string, size int) largeInput {
	return largeInput{"/v1/logs", "application/json", func() []byte {
		return repeatedIn(`{"resourceLogs":[{"scopeLogs":[{"logRecords":[`+prefix, unit, suffix+`]}]}]}`, size)
	}}
}

func TestLargestRecordsFitInTheManifestsMemory(t *testing.T) {
	testtier.Full(t)
	const (
		toFile  = "type = 'file'"
		toOTLP  = "type = 'otlp'\notlp.protocol = 'http/protobuf'\notlp.url = 'URL'"
		toHTTP  = "type = 'http'\n[sink.http]\nurl = 'URL'\n"
		columns = "columns = { a = '{message}' }"
		tooBig  = "larger than"
	)
	preset := func(name string) string { return toHTTP + "preset = '" + name + "'\n" }
	template := func(text string) string { return toHTTP + "format = 'template'\nrecord = '" + text + "'" }
	controls, quotes := largeRecord("", "\x01", ""), largeRecord("", `"`, "")
	objects, keys := largeRecord("[", `{"":0},`, "0]"), largeRecord("{", `"a":0,`, `"b":0}`)
	longBody := largeExport("\x00", largestExport, 1, 2, 2, 5, 1)
	for _, c := range []struct {
		name   string
		input  largeInput
		sink   string
		reason string // of the dead letter; empty if the record is delivered
	}{
		{"item with text", longBody, toFile, tooBig},
		{"item with bytes", largeExport("\x00", largestExport, 1, 2, 2, 5, 7), toFile, tooBig},
		{"item with a key", largeExport("\x00", largestExport, 1, 2, 2, 6, 1), toFile, tooBig},
		{"item with a list", largeExport("\x0a\x00", largestExport, 1, 2, 2, 5, 5), preset("elasticsearch"), tooBig},
		{"item that just fits", largeExport(`"`, 8<<20-1<<10, 1, 2, 2, 5, 1), toFile, ""},
		{"OTLP", longBody, toOTLP, ""},
		{"OTLP JSON with text", largeJSONExport(`{"body":{"stringValue":"`, "<", `"}}`, 60<<20), toFile, tooBig},
		{"OTLP JSON with objects", largeJSONExport("", "{},", "{}", 3<<20), toOTLP, ""},
		{"OTLP JSON to repair", largeJSONExport(`{"body":{"stringValue":"\ud800`, "\xff", `"}}`, 16<<20), toOTLP, ""},
		{"OTLP log record", controls, toOTLP, ""},
		{"jsonl", controls, toFile, ""},
		{"s3", controls, "type = 's3'\n[sink.s3]\nendpoint = 'URL'\nbucket = 'bucket'\npath_style = true\n" +
			"region = 'test'\naccess_key = 'test'\nsecret_key_env = 'TEST_SECRET'", ""},
		{"several sinks", controls, strings.Join([]string{
			"name = 'a'\nfile.path = 'DIR/a'", "name = 'b'\nfile.path = 'DIR/b'", "name = 'c'\nfile.path = 'DIR/c'",
			"name = 'd'\nfile.path = 'DIR/d'", "name = 'e'\nfile.path = 'DIR/e'\n" + toFile,
		}, "\n"+toFile+"\n[[sink]]\n"), ""},
		{"json", controls, toHTTP + "format = 'json'", ""},
		{"elasticsearch", controls, preset("elasticsearch"), tooBig},
		{"elasticsearch that just fits", quotes, preset("elasticsearch"), ""},
		{"splunk", quotes, preset("splunk"), ""},
		{"datadog", quotes, preset("datadog"), "Datadog would cut"},
		{"loki", controls, preset("loki"), "max_record_bytes"},
		{"victorialogs", controls, preset("victorialogs"), "max_record_bytes"},
		{"fields", keys, preset("splunk") + "labels.source = '{.b}'", ""},
		{"template with json", controls, template("{{json .Payload}}"), tooBig},
		{"template that just fits", quotes, template("{{json .Payload}}"), ""},
		{"template with js", controls, template("{{js .Payload}}"), tooBig},
		{"template with a loop", quotes, template("{{range 100}}{{$.Payload}}{{end}}"), tooBig},
		{"template with .JSON", objects, template("{{json .JSON}}"), tooBig},
		{"postgres", controls, "POSTGRES" + columns, tooBig},
		{"postgres that just fits", quotes, "POSTGRES" + columns, ""},
		{"mysql", quotes, "MYSQL" + columns, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			a, address := newOwnAPI(t), testaddr.Reserve(t)
			a.url = acceptAll(t)
			a.Env = append(a.Env, "AWS_EC2_METADATA_DISABLED=true", "TEST_SECRET=test-secret")
			source := fmt.Sprintf("[source.otlp]\nmemory_bytes = '400MiB'\nlisten = [%q]\n", address)
			if c.input.path == "/" {
				source = fmt.Sprintf("[source.http]\nformat = 'record'\nlisten = %q\n", address)
			}
			sink := strings.ReplaceAll(withDatabase(t, c.sink), "DIR", t.TempDir())
			// As in a crash loop, the records are in the log at the start.
			a.startWith(source + "[drain]\nbatch_records = 1\n[[sink]]\n" + sink)
			a.run("drain pause", 0)
			c.input.post(t, address, *expansionCopies)
			a.Kill()
			a.Start()
			a.run("drain resume", 0)
			a.AwaitStatus("an empty backlog", func(st launch.Status) bool { return st.Backlog == 0 })
			peak := peakMiB(t, a.PID())
			t.Logf("%d MiB", peak)
			if peak > 512 {
				t.Error("that is more than the manifests allow")
			}
			letters := a.run("deadletter list", 0)
			if !strings.Contains(letters, c.reason) || c.reason == "" && strings.Contains(letters, "sha256") {
				t.Errorf("want the reason %q: %.500s", c.reason, letters)
			}
		})
	}
}

func (in largeInput) post(t *testing.T, address string, copies int) {
	var body bytes.Buffer
	w, _ := gzip.NewWriterLevel(&body, gzip.BestSpeed)
	_, _ = w.Write(in.body())
	_ = w.Close()
	for range copies {
		r, _ := http.NewRequestWithContext(t.Context(), "POST", "http://"+address+in.path, bytes.NewReader(body.Bytes()))
		r.Header = http.Header{"Content-Type": {in.contentType}, "Content-Encoding": {"gzip"}}
		response, err := http.DefaultClient.Do(r)
		if err != nil {
			t.Fatal(err)
		}
		text, _ := io.ReadAll(response.Body)
		response.Body.Close()
		if response.StatusCode >= 300 {
			t.Fatalf("%s: %s", response.Status, text)
		}
	}
}

// acceptAll returns the URL of a server whose response is a success for every preset.
func acceptAll(t *testing.T) string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body)
		w.Header().Set("ETag", `"1"`)
		if r.Method == http.MethodPost && r.URL.Path != "/v1/logs" {
			fmt.Fprint(w, `{"code":0,"errors":false,"items":[{"create":{"status":201}}]}`)
		}
	}))
	t.Cleanup(server.Close)
	return server.URL
}

// withDatabase starts the server that the first word of a sink's settings stands for, if any.
func withDatabase(t *testing.T, sink string) string {
	const table = "CREATE TABLE weir_records (record_id varchar(71) PRIMARY KEY, a json, payload "
	const settings = "type = '%s'\n[sink.%[1]s]\nurl = %q\npassword_file = %q\n%s"
	if rest, ok := strings.CutPrefix(sink, "POSTGRES"); ok {
		server := pgtest.Start(t, "")
		server.Exec(table + "bytea)")
		return fmt.Sprintf(settings, "postgres", server.URL("weir"), pgtest.PasswordFile(t), rest)
	}
	if rest, ok := strings.CutPrefix(sink, "MYSQL"); ok {
		server := mysqltest.Start(t, "--max-allowed-packet=64M") // MySQL's default
		server.Exec(table + "longblob)")
		return fmt.Sprintf(settings, "mysql", server.URL("weir"), mysqltest.PasswordFile(t), rest)
	}
	return sink
}

func peakMiB(t *testing.T, pid int) (kib int) {
	status, err := os.ReadFile(filepath.Join("/proc", fmt.Sprint(pid), "status"))
	_, rest, _ := strings.Cut(string(status), "VmHWM:")
	if _, scanErr := fmt.Sscan(rest, &kib); scanErr != nil {
		t.Fatal(err, scanErr)
	}
	return kib >> 10
}
