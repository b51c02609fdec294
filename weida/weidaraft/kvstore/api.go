package main

import (
	"encoding/json"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/hashicorp/raft"
)

const (
	maxValueBytes  = 1 << 20
	requestTimeout = 10 * time.Second
)

// api serves GET and PUT, with the path as the key. A follower redirects to the leader.
type api struct{ replica *raft.Raft }

func (a api) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.Method != http.MethodGet && r.Method != http.MethodPut {
		http.Error(w, "use GET or PUT", http.StatusMethodNotAllowed)
		return
	}
	leader, _ := a.replica.LeaderWithID()
	if leader != "" && a.replica.State() != raft.Leader {
		_, hostPort, _ := strings.Cut(string(leader), "@")
		http.Redirect(w, r, "http://"+hostPort+r.URL.RequestURI(), http.StatusTemporaryRedirect)
		return
	}
	value, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxValueBytes))
	if err != nil {
		http.Error(w, "read a value of at most 1 MiB: "+err.Error(), http.StatusBadRequest)
		return
	}
	entry, _ := json.Marshal(command{Method: r.Method, Key: r.URL.EscapedPath(), Value: value}) // it cannot fail
	applied := a.replica.Apply(entry, requestTimeout)
	if err := applied.Error(); err != nil {
		http.Error(w, err.Error()+"; try again", http.StatusServiceUnavailable)
		return
	}
	switch result := applied.Response().(type) {
	case error:
		http.Error(w, result.Error(), http.StatusNotFound)
	case []byte:
		w.Header().Set("Content-Type", "application/octet-stream")
		_, _ = w.Write(result) // it fails only if the client is gone
	}
}
