package patience

import (
	"context"
	"errors"
	"net"
	"os"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab/record"
)

var errLate = errors.New("late")

// steady is a connection whose peer acknowledges 1,000 bytes a second, of size in all.
type steady struct {
	net.Conn
	since time.Time
	size  int64
}

func (s *steady) Counts() (written, queued, read int64) {
	return s.size, max(0, s.size-time.Since(s.since).Milliseconds()), 0
}

func TestTimeoutCountsOnlyTimeWithoutProgress(t *testing.T) {
	batch := sinks.Batch{Records: []record.Record{{Payload: make([]byte, 100_000-recordOverhead)}}}
	share := func(ahead int64) func(*Attempt, net.Conn) {
		return func(a *Attempt, c net.Conn) {
			var pending atomic.Int64
			pending.Store(ahead)
			a.Share(func() []net.Conn { return []net.Conn{c} }, &pending, batch)
		}
	}
	for name, tc := range map[string]struct {
		size   int64
		follow func(*Attempt, net.Conn)
		want   time.Duration // the upload, as long again for its answer, and the limit
	}{
		"no connection":                 {0, func(*Attempt, net.Conn) {}, 30 * time.Second},
		"a silent connection":           {0, (*Attempt).Follow, 30 * time.Second},
		"a slow upload":                 {100_000, (*Attempt).Follow, 230 * time.Second},
		"later batches do not count":    {1 << 40, share(0), 230 * time.Second},
		"the batches ahead of it count": {1 << 40, share(50_000), 330 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				started := time.Now()
				ctx, a := Begin(t.Context(), sinks.Batch{}, 30*time.Second, errLate)
				defer a.End()
				tc.follow(a, &steady{since: started, size: tc.size})
				<-ctx.Done()
				if got := time.Since(started); got != tc.want || context.Cause(ctx) != errLate {
					t.Errorf("%v after %v, want %v", context.Cause(ctx), got, tc.want)
				}
			})
		})
	}
}

func TestWaitForSlotDoesNotCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		slots := make(chan struct{}, 1)
		slots <- struct{}{}
		time.AfterFunc(time.Hour, func() { <-slots })
		_, a := Begin(t.Context(), sinks.Batch{}, time.Second, errLate)
		defer a.End()
		if err := a.Acquire(slots); err != nil {
			t.Error(err)
		}
	})
}

func TestDeadlinesAreRenewedDuringAnUpload(t *testing.T) {
	for name, do := range map[string]func(net.Conn) (int, error){
		"read":  func(c net.Conn) (int, error) { return c.Read(make([]byte, 1)) },
		"write": func(c net.Conn) (int, error) { return c.Write(make([]byte, 1)) },
	} {
		synctest.Test(t, func(t *testing.T) {
			near, far := net.Pipe()
			defer far.Close()
			started := time.Now()
			c := Conn(&steady{near, started, 95_000})
			deadline := started.Add(10 * time.Second)
			if err := errors.Join(c.SetReadDeadline(deadline), c.SetWriteDeadline(deadline)); err != nil {
				t.Fatal(err)
			}
			if _, err := do(c); !errors.Is(err, os.ErrDeadlineExceeded) || time.Since(started) != 100*time.Second {
				t.Errorf("%s: %v after %v", name, err, time.Since(started))
			}
		})
	}
}
