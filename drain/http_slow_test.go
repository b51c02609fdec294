package drain_test

import (
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/drain"
	"github.com/weir-agent/weir/internal/test/testtier"
)

// slowBody reads a megabyte a second.
type slowBody struct {
	io.ReadCloser
	ticks <-chan time.Time
	left  int // until the next tick
}

func (b *slowBody) Read(p []byte) (int, error) {
	if b.left == 0 {
		<-b.ticks
		b.left = 50_000
	}
	n, err := b.ReadCloser.Read(p[:min(len(p), b.left)])
	b.left -= n
	return n, err
}

// The upload takes more than twice the timeouts of both the sink and the drain.
func TestSlowUploadIsSentOnce(t *testing.T) {
	testtier.Full(t)
	t.Parallel()
	const timeout = 4 * time.Second
	for _, proto := range append(onlyPlain(), onlyHTTP2()...) {
		t.Run(proto.name, func(t *testing.T) {
			t.Parallel()
			e := (&endpoint{early: func(_ int, _ http.ResponseWriter, r *http.Request) bool {
				r.Body = &slowBody{ReadCloser: r.Body, ticks: time.Tick(50 * time.Millisecond)}
				return false
			}}).start(t, proto)
			r := newRig(t, nil, nil)
			r.push(strings.Repeat("x", 10_000_000))
			s := setup{drain: drain.Options{SinkTimeout: timeout}}
			s.http.Timeout = timeout
			r.deliver(e, s)
			r.until("a result", func() bool { st := r.shard(); return st.Delivered+st.Failures > 0 })
			if st := r.shard(); st.Delivered != 1 || e.started.Load() != 1 {
				t.Errorf("%d delivered in %d requests: %s", st.Delivered, e.started.Load(), st.LastError)
			}
		})
	}
}
