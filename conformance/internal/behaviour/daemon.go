package behaviour

import (
	"bufio"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/weir-agent/weir/ingest/frame"
)

// slowDelay is longer than the 100 ms that a log call waits for room by default.
const slowDelay = 120 * time.Millisecond

// daemon is the scripted daemon. It knows every request but PushTracked, and stores each text once.
type daemon struct {
	path     string
	released chan struct{} // closed to send the reply to "late"
	release  func()
	wg       sync.WaitGroup

	mu         sync.Mutex
	listener   net.Listener // nil while stopped
	conns      []net.Conn
	slow, full bool
	seen       map[string]bool
	stored     map[string]bool
	changed    chan struct{} // closed and replaced after each request
}

func newDaemon(path string) *daemon {
	d := &daemon{
		path: path, released: make(chan struct{}), changed: make(chan struct{}),
		seen: map[string]bool{}, stored: map[string]bool{},
	}
	d.release = sync.OnceFunc(func() { close(d.released) })
	return d
}

func (d *daemon) start() error {
	l, err := net.Listen("unix", d.path)
	if err != nil {
		return err
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.listener = l
	d.wg.Go(func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			d.mu.Lock()
			if d.listener != l {
				conn.Close()
			}
			d.conns = append(d.conns, conn)
			d.mu.Unlock()
			d.wg.Go(func() { d.serve(conn) })
		}
	})
	return nil
}

// stop closes the socket and all connections.
func (d *daemon) stop() {
	d.release()
	d.mu.Lock()
	if d.listener != nil {
		d.listener.Close()
	}
	for _, conn := range d.conns {
		// A driver that is being forked holds a copy of the descriptor, which would outlast Close.
		_ = conn.(*net.UnixConn).CloseRead() // fails only if it is closed
		_ = conn.(*net.UnixConn).CloseWrite()
		conn.Close()
	}
	d.listener, d.conns = nil, nil
	d.mu.Unlock()
	d.wg.Wait()
}

func (d *daemon) serve(conn net.Conn) {
	defer conn.Close()
	in := bufio.NewReaderSize(conn, 1<<20)
	for heard := true; ; {
		waited := in.Buffered() == 0 // frames that arrive together share a delay, as they share a sync
		r, err := readRequest(in)
		if err != nil {
			if v, ok := err.(frame.Verdict); ok {
				reason, _ := v.Reason()
				_, _ = conn.Write(frame.AppendNack(nil, reason)) // the connection ends anyway
			}
			return
		}
		d.mu.Lock()
		slow, late := d.slow && len(r.records) > 0, slices.Contains(r.records, "late") && !d.seen["late"]
		d.seen["late"] = d.seen["late"] || late
		d.mu.Unlock()
		if late {
			<-d.released
		}
		if slow && waited && heard {
			time.Sleep(slowDelay)
		}
		reply, open := d.store(r)
		_, err = conn.Write(reply)
		heard = err == nil // like weir, keep storing what a dead client has written
		if !open {
			return
		}
	}
}

type request struct {
	kind    frame.Type
	records []string
	last    uint64 // the number of the last record of a PushNumbered
}

func readRequest(in io.Reader) (request, error) {
	b := make([]byte, frame.HeaderLen)
	if _, err := io.ReadFull(in, b); err != nil {
		return request{}, err
	}
	h, err := frame.ParseRequestHeader(b, frame.MaxPayloadBytes)
	if err != nil {
		return request{}, err
	}
	b = append(b, make([]byte, h.FrameLen()-len(b))...)
	if _, err := io.ReadFull(in, b[frame.HeaderLen:]); err != nil {
		return request{}, err
	}
	r := request{kind: h.Type}
	var n frame.Numbering
	_, payload, err := frame.Parse(b, frame.MaxPayloadBytes)
	switch {
	case err != nil, h.Type == frame.HealthCheck:
		return r, err
	case h.Type == frame.Push:
		r.records = []string{string(payload)}
		return r, nil
	case h.Type == frame.PushNumbered:
		if n, payload, err = frame.ParseNumbering(payload); err != nil || n.First == 0 {
			return r, err
		}
	case h.Type != frame.PushBatch:
		return r, frame.ErrUnknownMessageType
	}
	batch, err := frame.ParseBatch(nil, payload, frame.MaxBatchRecords, frame.MaxPayloadBytes)
	for _, record := range batch {
		r.records = append(r.records, string(record))
	}
	r.last = n.First + uint64(len(batch)) - 1
	return r, err
}

// store handles a request. It returns the reply, and whether the connection stays open.
func (d *daemon) store(r request) ([]byte, bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	reply, stored, open := d.answerLocked(r)
	for _, text := range stored {
		d.stored[text] = true
	}
	close(d.changed)
	d.changed = make(chan struct{})
	return reply, open
}

// drain stops the daemon once it has read all that an ended client wrote.
func (d *daemon) drain() {
	// Connections are accepted in order, so a reply on this one means that the client's are served.
	if conn, err := net.Dial("unix", d.path); err == nil {
		if _, err := conn.Write(frame.AppendHealthCheck(nil)); err == nil {
			_, _ = io.ReadFull(conn, make([]byte, frame.Overhead)) // a failure shows as missing records
		}
		conn.Close()
		d.listener.Close()
		d.wg.Wait()
	}
	d.stop()
}

// answerLocked decides by the records' texts. It always refuses "refuse". The first time that it
// sees them, it nacks "nack", closes the connection at "hangup", sends a malformed reply to
// "garbage" and acks "stray" twice. It acks all others.
func (d *daemon) answerLocked(r request) (reply []byte, stored []string, open bool) {
	t, records := r.kind, r.records
	first := func(text string) bool {
		found := !d.seen[text] && slices.Contains(records, text)
		d.seen[text] = d.seen[text] || found
		return found
	}
	switch {
	case t == frame.HealthCheck:
		return frame.AppendHealthCheckResponse(nil), nil, true
	case slices.Contains(records, "refuse"):
		return frame.AppendNack(nil, frame.PayloadTooLarge), nil, false
	case d.full || first("nack"):
		return frame.AppendNack(nil, frame.InternalError), nil, true
	case first("hangup"):
		return nil, nil, false
	case first("garbage"):
		return []byte("HTTP/1.1 400 Bad Request\r\n\r\n"), nil, true
	case t == frame.Push:
		reply = frame.AppendAck(nil)
	case t == frame.PushNumbered:
		reply = frame.AppendProgress(nil, frame.Stored, r.last)
	default:
		reply = frame.AppendAckBatch(nil, len(records), func(int) bool { return true })
	}
	if first("stray") {
		reply = append(reply, reply...)
	}
	return reply, records, true
}

// has reports whether a record is stored. The channel is closed when that may have changed.
func (d *daemon) has(text string) (bool, <-chan struct{}) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.stored[text], d.changed
}
