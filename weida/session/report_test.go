package session

import (
	"bytes"
	"context"
	"io"
	"testing"
	"testing/synctest"

	"github.com/weir-agent/weir/weida/internal/message"
	"github.com/weir-agent/weir/weida/transport"
)

// laggingLink stands for goroutines that the system does not schedule. Each one-way stream after the HELLO is
// taken from the transport at once, but the read of its last byte returns only when resume is closed.
type laggingLink struct {
	transport.Link
	greeted bool
	resume  chan struct{}
}

func (l *laggingLink) AcceptUni(ctx context.Context) (transport.ReceiveStream, error) {
	s, err := l.Link.AcceptUni(ctx)
	if err != nil || !l.greeted {
		l.greeted = true
		return s, err
	}
	whole, err := io.ReadAll(s)
	return laggingStream{s, bytes.NewReader(whole), l.resume}, err
}

type laggingStream struct {
	transport.ReceiveStream
	whole  *bytes.Reader
	resume chan struct{}
}

func (s laggingStream) Read(p []byte) (int, error) {
	n, err := s.whole.Read(p)
	if s.whole.Len() == 0 {
		<-s.resume
	}
	return n, err
}

// A consumer closes its link as soon as the transport has read the report that returns a delivery.
func TestAReportThatWasReadOutlivesItsLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		h, err := NewHost(Options{})
		must(err)
		bus, err := h.Options.Buses.Listen("bus", h.Options.Local())
		must(err)
		defer bus.Close()
		dialled, err := h.Options.Buses.Dial(t.Context(), "bus")
		must(err)
		accepted, err := bus.Accept(t.Context())
		must(err)
		lagging := &laggingLink{Link: accepted, resume: make(chan struct{})}
		queue, err := h.StartConn(lagging, NewNamespace(), nil)
		must(err)
		consumer, err := h.StartConn(dialled, NewNamespace(), nil)
		must(err)
		synctest.Wait()

		order := message.ReportOrder{Levels: []message.Level{message.LevelProcessed}}
		cursors := queue.orders.Add(order)
		consumer.reports.Reporter(cursors.ID(), order).Finish()
		synctest.Wait()
		dialled.Close(transport.CodeNoError, "")
		synctest.Wait()
		close(lagging.resume)
		h.Tasks.Wait()
		if !cursors.Finished() {
			t.Error("the report was lost")
		}
	})
}
