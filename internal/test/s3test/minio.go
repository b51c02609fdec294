package s3test

import (
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/weir-agent/weir/internal/test/testaddr"
	"github.com/weir-agent/weir/sinks/sinktest"
)

// StartMinIO runs a MinIO server, which also has versioning and Object Lock. It has no Admin, and the files in Dir are
// not the objects.
func StartMinIO(t testing.TB) *Server {
	t.Helper()
	binary := sinktest.Program(t, "minio", ".ci/install sinks")
	home := t.TempDir()
	s := &Server{t: t, Dir: filepath.Join(home, "objects"), Address: testaddr.Reserve(t)}
	s.Process = sinktest.Process{
		Command: func() *exec.Cmd {
			cmd := exec.Command(binary, "server", "--quiet", "--address", s.Address, s.Dir)
			cmd.Env = append(os.Environ(), "HOME="+home, "MINIO_ROOT_USER="+AccessKey, "MINIO_ROOT_PASSWORD="+SecretKey,
				"MINIO_SITE_REGION="+Region, "MINIO_UPDATE=off", "MINIO_BROWSER=off", "MINIO_CI_CD=on")
			return cmd
		},
		Log: s.Dir + ".log",
		Ready: func() bool {
			client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
			response, err := client.Get(s.URL() + "/minio/health/cluster")
			return err == nil && response.Body.Close() == nil && response.StatusCode == http.StatusOK
		},
	}
	s.Start(t)
	return s
}

// Kinds returns a function that starts each kind of server, by its name.
func Kinds() map[string]func(testing.TB) *Server {
	return map[string]func(testing.TB) *Server{
		"versitygw": func(t testing.TB) *Server { return Start(t) },
		"MinIO":     StartMinIO,
	}
}
