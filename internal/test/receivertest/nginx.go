package receivertest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-agent/weir/sinks/sinktest"
)

// nginxConfig stores each PUT as a file. With master_process off, nginx is a single process, so one
// kill stops it.
const nginxConfig = `
daemon off;
master_process off;
pid nginx.pid;
error_log stderr;
events {}
http {
	access_log off;
	client_body_temp_path temporary;
	client_max_body_size 1k;
	server {
		listen %s;
		location /records/ {
			root .;
			dav_methods PUT;
		}
	}
}
`

// Nginx runs nginx with its WebDAV module. Each record becomes a file named after its id, so a
// duplicate overwrites the file. It returns 413 for a record over 1 KiB, and 409 for every record
// if the directory is missing, as when a volume is not mounted.
func Nginx(t testing.TB) *Receiver {
	t.Helper()
	program := sinktest.Program(t, "nginx", install)
	r := newReceiver(t)
	config := r.write("nginx.conf", fmt.Sprintf(nginxConfig, r.Address))
	if err := os.Mkdir(filepath.Join(r.dir, "records"), 0o700); err != nil {
		t.Fatal(err)
	}
	r.Command = func() *exec.Cmd { return exec.Command(program, "-p", r.dir, "-c", config, "-e", "stderr") }
	r.Record = func(n int) string { return fmt.Sprintf(`{"n":%d}`, n) }
	r.Bad = func(n int) string { return fmt.Sprintf(`{"n":%d,"text":%q}`, n, strings.Repeat("x", 2000)) }
	r.Break = func() { r.rename("records", "unmounted") }
	r.Mend = func() { r.rename("unmounted", "records") }
	r.Stored = func() (all []int) {
		files, err := filepath.Glob(filepath.Join(r.dir, "records", "*"))
		if err != nil {
			t.Fatal(err)
		}
		for _, file := range files {
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			all = append(all, numbers(t, text, numbered.number)...)
		}
		return all
	}
	r.Start(t)
	return r
}
