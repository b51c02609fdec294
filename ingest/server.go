package ingest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-agent/weir/ingest/frame"
	"github.com/weir-agent/weir/internal/base/histogram"
	"github.com/weir-agent/weir/internal/base/stages"
	"github.com/weir-agent/weir/internal/system/listeners"
	"github.com/weir-agent/weir/internal/system/unixsocket"
)

// Server listens on one socket and serves its connections. It is safe for concurrent use.
type Server struct {
	cfg       Config
	appenders []Appender
	listener  *listeners.Listener
	admits    func(*net.UnixConn) bool // see unixsocket.Socket.Admits
	mem       budget
	count     counters
	begun     time.Time

	numberedRuns sync.Pool // *numberedRun, returned once it is answered

	pollers   []*poller // one for each appender
	pollAfter int       // the constant of the same name, except in tests
	pollFrom  int64     // the constant of the same name, except in tests
	noRing    bool      // do not use io_uring

	stop     chan struct{} // closed when shutdown begins
	stopping atomic.Bool   // set before stop is closed
	stopOnce sync.Once
	stopErr  error // from closing the socket; written within stopOnce

	mu    sync.Mutex
	conns map[*conn]struct{} // open connections
	next  int                // index of the appender for the next connection
	wg    sync.WaitGroup     // the connections
}

const (
	typeSlots   = int(frame.PushNumbered) + 1
	reasonSlots = int(frame.BadBatchFraming) + 1
)

// counters holds the cumulative values behind Stats.
type counters struct {
	accepted, refusedPeer, refusedLimit, acceptErrors atomic.Uint64
	frameTimeouts, writeTimeouts                      atomic.Uint64
	acked, failed                                     atomic.Uint64
	frames                                            [typeSlots]atomic.Uint64
	nacks                                             [reasonSlots]atomic.Uint64
	answerTimes                                       *histogram.Histogram
	runs                                              stages.Counter // from their append to their outcome
	blockedWrites                                     stages.Counter // to producers that do not read their replies
}

// observeLatency records that replying to a number of records took d.
func (c *counters) observeLatency(d time.Duration, records int) {
	c.answerTimes.Add(d, uint64(records))
}

// clock returns the monotonic time since New.
func (s *Server) clock() time.Duration { return time.Since(s.begun) }

// New validates cfg and binds the socket. Producers can connect as soon as it returns, and are
// served once Serve is called. Connections are assigned round-robin to appenders, one per shard. An
// invalid configuration has no side effects.
func New(cfg Config, appenders []Appender) (*Server, error) {
	cfg, err := cfg.fill()
	if err != nil {
		return nil, err
	}
	if len(appenders) == 0 {
		return nil, errors.New("ingest: there is no shard to append to")
	}
	cfg.PeerUIDs = slices.Clone(cfg.PeerUIDs)
	sock, err := unixsocket.Serve(cfg.Path)
	if err != nil {
		return nil, fmt.Errorf("socket.path: %w", err)
	}
	if err := sock.Share(cfg.Mode, cfg.Group); err != nil {
		return nil, errors.Join(err, sock.Close())
	}
	s := &Server{
		cfg:       cfg,
		appenders: slices.Clone(appenders),
		listener:  listeners.New(sock),
		admits:    sock.Admits,
		begun:     time.Now(),
		stop:      make(chan struct{}),
		conns:     map[*conn]struct{}{},
		pollAfter: pollAfter,
		pollFrom:  pollFrom,
		noRing:    !hasRing(),
	}
	for range appenders {
		s.pollers = append(s.pollers, newPoller(s))
	}
	s.mem.limit = cfg.MemoryBytes
	s.count.answerTimes = newAnswerTimes()
	return s, nil
}

// Serve accepts connections until ctx is done, which starts a shutdown, or Shutdown is called. It
// then returns nil without waiting for open connections; use Shutdown for that. Temporary accept
// errors are retried.
func (s *Server) Serve(ctx context.Context) error {
	unhook := context.AfterFunc(ctx, s.beginStop)
	defer unhook()
	pause := time.Duration(0)
	for {
		nc, err := s.listener.Accept()
		switch {
		case err == nil:
			pause = 0
			s.admit(nc.(*net.UnixConn))
		case s.stopping.Load():
			return nil
		case errors.Is(err, net.ErrClosed):
			return fmt.Errorf("ingest: accept: %w", err)
		default:
			s.count.acceptErrors.Add(1)
			if f := s.cfg.Observer.AcceptFailed; f != nil {
				f(err)
			}
			pause = nextPause(pause)
			if !s.sleep(pause) {
				return nil
			}
		}
	}
}

const (
	firstAcceptPause = 5 * time.Millisecond
	maxAcceptPause   = time.Second
)

// nextPause returns the backoff after another failed accept.
func nextPause(last time.Duration) time.Duration {
	return min(maxAcceptPause, max(firstAcceptPause, 2*last))
}

// sleep waits for d. It returns false if the server stops first.
func (s *Server) sleep(d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-s.stop:
		return false
	}
}

// admit starts a connection, or refuses it.
func (s *Server) admit(nc *net.UnixConn) {
	hasAccess := len(s.cfg.PeerUIDs) > 0 || s.admits(nc) // a listed user may have it from an access control list
	if err := allowed(nc, &s.cfg); err != nil || !hasAccess {
		s.count.refusedPeer.Add(1)
		nc.Close()
		return
	}
	cred, err := unixsocket.Peer(nc)
	if err != nil {
		s.count.refusedPeer.Add(1)
		nc.Close()
		return
	}
	s.Attach(nc, Owner{ID: fmt.Sprint("user ", cred.UID)})
}

// Attach serves an already authorized connection, and takes ownership of it.
func (s *Server) Attach(nc *net.UnixConn, owner Owner) {
	raw, err := nc.SyscallConn()
	if err != nil {
		s.count.acceptErrors.Add(1)
		nc.Close()
		return
	}
	c := newConn(s, nc, raw)
	label := cmp.Or(owner.Label, owner.ID)
	owner.Label = label[:min(len(label), maxLabelBytes)]
	c.owner = owner
	s.mu.Lock()
	full := len(s.conns) >= s.cfg.MaxConnections
	stopped := s.stopping.Load() // under mu: beginStop looks at conns after it was set
	if !full && !stopped {
		s.conns[c] = struct{}{}
		c.app, c.poller = s.appenders[s.next], s.pollers[s.next]
		s.next = (s.next + 1) % len(s.appenders)
		s.count.accepted.Add(1)
		s.wg.Go(c.run)
	}
	s.mu.Unlock()
	switch {
	case stopped:
		nc.Close()
	case full:
		s.count.refusedLimit.Add(1)
		s.refuse(nc)
	}
}

// refuse sends a Nack and closes a connection that exceeds MaxConnections. The write should not
// block on a new socket; the deadline is a safeguard.
func (s *Server) refuse(nc *net.UnixConn) {
	s.count.nacks[frame.InternalError].Add(1)
	if nc.SetWriteDeadline(time.Now().Add(refuseTimeout)) == nil {
		// Best effort: the peer may already be gone.
		_, _ = nc.Write(frame.AppendNack(nil, frame.InternalError))
	}
	nc.Close()
}

const refuseTimeout = 100 * time.Millisecond

// leave unregisters a closed connection.
func (s *Server) leave(c *conn) {
	s.mu.Lock()
	delete(s.conns, c)
	s.mu.Unlock()
}

// beginStop stops accepting and reading. Complete frames still get their replies.
func (s *Server) beginStop() {
	s.stopOnce.Do(func() {
		s.stopping.Store(true)
		close(s.stop)
		s.stopErr = s.listener.Close()
		for _, p := range s.pollers {
			p.close()
		}
		for _, c := range s.open() {
			c.wake()
		}
	})
}

// open returns the open connections.
func (s *Server) open() []*conn {
	s.mu.Lock()
	defer s.mu.Unlock()
	out := make([]*conn, 0, len(s.conns))
	for c := range s.conns {
		out = append(out, c)
	}
	return out
}

// Shutdown removes the socket, stops reading, and waits until every complete frame has its reply
// and all connections are closed. If ctx is done first, it aborts the connections and returns ctx's
// error; pending appends finish in the background. It may be called more than once.
func (s *Server) Shutdown(ctx context.Context) error {
	s.beginStop()
	done := make(chan struct{})
	go func() {
		s.wg.Wait()
		close(done)
	}()
	select {
	case <-done:
		return s.stopErr
	case <-ctx.Done():
	}
	for _, c := range s.open() {
		c.abort()
	}
	return fmt.Errorf("ingest: shutdown: %w", ctx.Err())
}

const rootUID = 0

// allowed returns nil if the peer's user id is in PeerUIDs. If that list is empty, it accepts our
// own user and root, or anyone if Mode opens the socket to other users.
func allowed(nc *net.UnixConn, cfg *Config) error {
	cred, err := unixsocket.Peer(nc)
	if err != nil {
		return fmt.Errorf("ingest: %w", err)
	}
	if !uidAllowed(cred.UID, cfg, uint32(os.Geteuid())) {
		return fmt.Errorf("ingest: user id %d may not connect", cred.UID)
	}
	return nil
}

func uidAllowed(uid uint32, cfg *Config, own uint32) bool {
	if len(cfg.PeerUIDs) == 0 {
		return cfg.Mode != unixsocket.ModeOwner || uid == own || uid == rootUID
	}
	return slices.Contains(cfg.PeerUIDs, uid)
}
