package mux

import (
	"bufio"
	"io"

	"github.com/weir-agent/weir/weida/wire"
)

// Lanes is implemented by a connection that has further one-way byte streams, as WebTransport does. Each
// long half of a stream then gets its own, so that a lost packet delays only that half
// (docs/weida/protocol.md, "WebTransport"). The connection's Close ends all lanes.
type Lanes interface {
	// OpenLane returns nil if the peer allows no further lane at present.
	OpenLane() io.WriteCloser
	// AcceptLane fails once the connection has ended. The connection limits the open lanes.
	AcceptLane() (io.Reader, error)
}

// laneCost is what reading a lane takes in memory: a goroutine and a frame.
const laneCost = 8<<10 + maxDataBytes

// ofHalf reports whether frames of this type must stay in order with the other such frames of their stream.
func (t frameType) ofHalf() bool { return t == frameData || t == frameLast || t == frameReset }

// write sends whole frames. Only the writer calls it.
func (l *Link) write(b []byte) error {
	if l.lanes == nil {
		_, err := l.conn.Write(b)
		return err
	}
	shared := b[:0] // it never overtakes b
	for len(b) > 0 {
		t := frameType(b[0])
		id, n, _ := wire.ParseVarint(b[1:]) // these are our own frames
		length, m, _ := wire.ParseVarint(b[1+n:])
		size := 1 + n + m
		if _, carries := t.maxBytes(); carries {
			size += int(length)
		}
		var err error
		if lane := l.laneOf(t, id); lane == nil {
			shared = append(shared, b[:size]...)
		} else if _, err = lane.Write(b[:size]); err == nil && t != frameData {
			err = lane.Close()
		}
		if err != nil {
			return err
		}
		b = b[size:]
	}
	_, err := l.conn.Write(shared)
	return err
}

// laneOf returns the lane for a frame, or nil for the connection itself. A half that gets no lane at
// first never does, because waiting for one could block the frames that free it.
func (l *Link) laneOf(t frameType, id uint64) io.WriteCloser {
	if !t.ofHalf() {
		return nil
	}
	lane, begun := l.openLanes[id]
	if !begun && t == frameData { // a lane costs a browser too much for a half with one frame
		lane = l.lanes.OpenLane()
	}
	if l.openLanes[id] = lane; t != frameData {
		delete(l.openLanes, id)
	}
	return lane
}

// acceptLanes reads the peer's lanes until the connection ends.
func (l *Link) acceptLanes() {
	for {
		lane, err := l.lanes.AcceptLane()
		if err != nil {
			return
		}
		l.tasks.Go(func() { l.readLane(bufio.NewReaderSize(lane, 32)) })
	}
}

func (l *Link) readLane(in *bufio.Reader) {
	l.mu.Lock()
	l.holdLocked(laneCost)
	l.mu.Unlock()
	var err error
	for err == nil {
		if _, err = in.Peek(1); err != nil {
			break
		}
		var f frame
		if f, err = readFrame(in); err == io.EOF { //nolint:errorlint // io.EOF itself
			err = io.ErrUnexpectedEOF
		}
		l.received.Add(1 + uint64(len(f.bytes)))
		l.mu.Lock()
		if err == nil && !f.typ.ofHalf() {
			err = violation("a lane carries only DATA, LAST and RESET")
		} else if err == nil {
			err = l.handleLocked(f)
		}
		l.mu.Unlock()
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.holdLocked(-laneCost)
	if isViolation(err) {
		l.endLocked(violated(err))
	} else if err != io.EOF { //nolint:errorlint // io.EOF itself
		l.hangUpLaterLocked() // frames are lost; the reader ends the link, and may yet find the peer's reason
	}
}
