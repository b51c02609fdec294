// Package receivertest is for weir's own tests; programs use package sinktest instead. It runs real
// servers for the HTTP sink to deliver to: OpenSearch, VictoriaLogs (which also stands in for Loki,
// Splunk and Datadog), the OpenTelemetry Collector, ClickHouse, InfluxDB, nginx and a Flask
// application. Its test runs weir in front of each server and compares the acked records with the
// stored ones.
//
// To add a server, write a function like Nginx in a new file, add it to the receivers table in
// receivers_test.go, and install the server in the group receivers of .ci/install.
package receivertest

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-agent/weir/internal/test/testaddr"
	"github.com/weir-agent/weir/sinks/sinktest"
)

// install is the command that installs missing servers.
const install = "make receivers-servers"

// Receiver is a running server. Its store is empty at the start and survives restarts.
type Receiver struct {
	sinktest.Process
	// Address is the server's host:port. It is stable across restarts.
	Address string
	// Path is prepended to the URL path in the documented configuration.
	Path string
	// Record returns record number n in the form that the receiver stores.
	Record func(n int) string
	// Bad returns record number n in a form that the receiver rejects.
	Bad func(n int) string
	// Stored returns the numbers of all stored records, including duplicates.
	Stored func() []int
	// Break makes the receiver reject every record until Mend is called.
	Break, Mend func()

	t   testing.TB
	dir string // holds its configuration and data
}

// newReceiver returns a receiver whose Command the caller must set.
func newReceiver(t testing.TB) *Receiver {
	t.Helper()
	r := &Receiver{t: t, dir: t.TempDir(), Address: testaddr.Reserve(t)}
	r.Log = filepath.Join(r.dir, "log")
	r.Ready = func() bool { return sinktest.Listens(r.Address) }
	return r
}

// write writes a file in the receiver's directory and returns its path.
func (r *Receiver) write(name, text string) string {
	r.t.Helper()
	path := filepath.Join(r.dir, name)
	sinktest.WriteFile(r.t, path, text)
	return path
}

// rename renames an entry in the receiver's directory.
func (r *Receiver) rename(from, to string) {
	r.t.Helper()
	if err := os.Rename(filepath.Join(r.dir, from), filepath.Join(r.dir, to)); err != nil {
		r.t.Fatal(err)
	}
}

// responds reports whether a GET of path returns 200.
func (r *Receiver) responds(path string) bool { return r.respondsWith(path, http.StatusOK) }

func (r *Receiver) respondsWith(path string, status int) bool {
	resp, err := http.Get("http://" + r.Address + path)
	if err != nil {
		return false
	}
	resp.Body.Close()
	return resp.StatusCode == status
}

// request sends a request and returns the response body. It fails the test unless the status is
// 2xx.
func (r *Receiver) request(method, path, body string) string {
	r.t.Helper()
	req, err := http.NewRequestWithContext(r.t.Context(), method, "http://"+r.Address+path, strings.NewReader(body))
	if err != nil {
		r.t.Fatal(err)
	}
	req.Header.Set("Content-Type", "application/json")
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		r.t.Fatal(err)
	}
	defer resp.Body.Close()
	response, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode/100 != 2 {
		r.t.Fatalf("%s %s: %s, %v\n%s", method, path, resp.Status, err, response)
	}
	return string(response)
}

// values decodes a stream of JSON values.
func values[T any](t testing.TB, text []byte) (all []T) {
	t.Helper()
	for dec := json.NewDecoder(bytes.NewReader(text)); dec.More(); {
		var one T
		if err := dec.Decode(&one); err != nil {
			t.Fatal(err)
		}
		all = append(all, one)
	}
	return all
}

// numbers applies number to each JSON value in text.
func numbers[T any](t testing.TB, text []byte, number func(T) int) (all []int) {
	t.Helper()
	for _, value := range values[T](t, text) {
		all = append(all, number(value))
	}
	return all
}

// numbered is a record that has only its number.
type numbered struct{ N int }

func (r numbered) number() int { return r.N }

// Cached returns the path of a server installed in the user's cache directory. If it is missing,
// Cached calls sinktest.SkipMissing.
func Cached(t testing.TB, name string) string {
	t.Helper()
	cache, err := os.UserCacheDir()
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(cache, "weir", name)
	if _, err := os.Stat(path); err != nil {
		sinktest.SkipMissing(t, name, install)
	}
	return path
}
