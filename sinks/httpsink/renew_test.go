package httpsink

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab/record"
)

// The first connection leads to a sick server, as behind a TCP balancer.
func TestRetriesLeaveASickConnection(t *testing.T) {
	type sick struct{}
	for status, failures := range map[int]int{500: 2, 429: 3, 404: 3} {
		for _, format := range []string{FormatRaw, FormatNDJSON} {
			t.Run(fmt.Sprint(status, " ", format), func(t *testing.T) {
				server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
					_, _ = io.Copy(io.Discard, r.Body)
					if r.Context().Value(sick{}) == true {
						w.WriteHeader(status)
					}
				}))
				var conns atomic.Int32
				server.Config.ConnContext = func(ctx context.Context, _ net.Conn) context.Context {
					return context.WithValue(ctx, sick{}, conns.Add(1) == 1)
				}
				server.Start()
				defer server.Close()
				s, err := New(Options{URL: server.URL, Format: format})
				if err != nil {
					t.Fatal(err)
				}
				defer s.Close()
				b := sinks.Batch{Records: []record.Record{{Payload: []byte("{}")}}}
				for range failures {
					s.Deliver(t.Context(), b)
				}
				if o := s.Deliver(t.Context(), b)[0]; o.Verdict != sinks.Delivered {
					t.Errorf("after %d failures: %+v", failures, o)
				}
			})
		}
	}
}
