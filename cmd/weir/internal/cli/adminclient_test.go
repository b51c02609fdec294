package cli

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
)

func TestADaemonOlderThanTheLastReleaseIsAskedToChangeNothing(t *testing.T) {
	for version, wantChanges := range map[string]int32{"v1.2.0": 0, "v1.7.0": 0, "v999.0.0": 2} {
		var changes atomic.Int32
		daemon := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method == http.MethodPost {
				changes.Add(1)
			}
			fmt.Fprintf(w, `{"version":%q}`, version)
		}))
		defer daemon.Close()
		dial := func(context.Context, string, string) (net.Conn, error) {
			return net.Dial("tcp", daemon.Listener.Addr().String())
		}
		client := &adminClient{http: http.Client{Transport: &http.Transport{DialContext: dial}}}
		for _, method := range []string{http.MethodPost, http.MethodGet, http.MethodPost} {
			_, err := client.request(t.Context(), method, "/api/v1/deadletter/drop", nil)
			isRefused := err != nil && strings.Contains(err.Error(), "restart the daemon")
			if isRefused != (wantChanges == 0) {
				t.Errorf("%s: %v", version, err)
			}
		}
		if changes.Load() != wantChanges {
			t.Errorf("%s got %d changes, want %d", version, changes.Load(), wantChanges)
		}
	}
}
