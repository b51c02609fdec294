package zmq

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"testing"
	"time"
)

// outcome is what becomes of the messages in one ending.
type outcome string

const (
	arrive   outcome = "all messages arrive"
	reported outcome = "the sender gets an error"
	silent   outcome = "messages are lost without an error"
)

// ending is a row of the table in docs/weida/zeromq.md, "Message loss".
type ending struct {
	name         string
	needsProcess bool
	play         func(*stage) outcome
	ours, libzmq outcome
}

func endings() []ending {
	return []ending{
		{"slow receiver", false, (*stage).slowReceiver, arrive, arrive},
		{"slow subscriber", false, (*stage).slowSubscriber, silent, silent}, // RFC 29 requires the drop
		{"frozen and resumed", true, (*stage).frozenAndResumed, arrive, arrive},
		{"frozen for good", true, (*stage).frozenForGood, reported, silent},
		{"killed during Close", true, (*stage).killedDuringClose, reported, silent},
		{"killed before Close", true, (*stage).killedBeforeClose, reported, silent},
		{"killed after reading", true, (*stage).killedAfterReading, arrive, arrive},
		{"receiver closes first", false, (*stage).receiverClosesFirst, reported, silent},
		{"sender closes first", false, (*stage).senderClosesFirst, arrive, arrive},
		{"replier closes first", false, (*stage).replierClosesFirst, reported, silent},
		{"PULL restarts", false, restarts("PUSH", "PULL"), arrive, arrive},
		{"PAIR restarts", false, restarts("PAIR", "PAIR"), arrive, arrive},
		{"DEALER restarts", false, restarts("DEALER", "DEALER"), arrive, arrive},
		{"SUB restarts", false, restarts("PUB", "SUB"), arrive, arrive},
		{"peer of ROUTER restarts", false, restarts("ROUTER", "DEALER"), reported, arrive},
	}
}

// tuning has the options that an ending varies. A zero value keeps the role's own.
type tuning struct {
	SendQueue, ReceiveQueue             int
	Heartbeat, HeartbeatTimeout, Linger time.Duration
	InProcess                           bool

	keepSubscriptions, heartbeatWhenIdle bool // libzmq has no such options
}

// actor is a party whose end can be observed.
type actor interface {
	party
	Close() error
}

// process is an actor that has a process to itself.
type process interface {
	freeze()
	resume()
	kill()
}

// stage joins the socket under test, which connects, to a peer that binds.
type stage struct {
	t                   *testing.T
	transport           string
	hasHeartbeats       bool // the subject sends PINGs
	newSubject, newPeer func(role) actor
	wait                time.Duration // for a message, before it counts as lost

	subject, peer actor
	peerRole      role
	endpoint      string
	address       [][]byte // what a ROUTER puts before each message
}

const (
	beat = 40 * time.Millisecond
	// pause is how long a slow or frozen peer does nothing. No outcome depends on it being exact.
	pause = 5 * beat

	// The operating system takes all of a small burst. A large one exceeds the buffers of the receiver.
	burst      = 500
	smallBytes = 50
	largeBytes = 3000
)

// eachEnding runs a test for every row, transport and setting of heartbeats.
func eachEnding(t *testing.T, rows []ending, test func(*stage, ending)) {
	for _, e := range rows {
		for _, transport := range []string{"tcp", "ipc", "inproc"} {
			for _, hasHeartbeats := range []bool{false, true} {
				if e.needsProcess && transport == "inproc" {
					continue
				}
				t.Run(fmt.Sprintf("%s/%s/heartbeats=%t", e.name, transport, hasHeartbeats), func(t *testing.T) {
					t.Parallel()
					s := &stage{t: t, transport: transport, hasHeartbeats: hasHeartbeats, wait: patience}
					s.newSubject = ourActors(t)
					s.newPeer = s.newSubject
					test(s, e)
				})
			}
		}
	}
}

func ourActors(t *testing.T) func(role) actor {
	shared := new(Context)
	return func(r role) actor {
		o := r.options()
		o.Context = shared
		return newNode(t, r.Kind, o)
	}
}

func (s *stage) want(e ending, allowed ...outcome) {
	if slices.Contains(allowed, silent) {
		s.wait = pause
	}
	got := e.play(s)
	s.t.Log(got)
	if !slices.Contains(allowed, got) {
		s.t.Errorf("want %q", allowed)
	}
}

// TestLibzmqEndings has the rows that freeze or kill the peer.
func TestEndings(t *testing.T) {
	if runtime.GOOS != "linux" {
		t.Skip("left out: a restart needs the loopback addresses of Linux")
	}
	inOneProcess := slices.DeleteFunc(endings(), func(e ending) bool { return e.needsProcess })
	eachEnding(t, inOneProcess, func(s *stage, e ending) { s.want(e, e.ours) })
}

// ownAddress has a loopback address that nothing else uses, so that its port stays free while a peer restarts.
func ownAddress() string {
	return fmt.Sprintf("tcp://127.%d.%d.%d:*", 1+rand.N(250), rand.N(250), 1+rand.N(250))
}

func (s *stage) join(subjectKind kind, subject tuning, peerKind kind, peer tuning) {
	if s.hasHeartbeats {
		subject.Heartbeat = beat
	}
	switch s.transport {
	case "tcp":
		s.endpoint = ownAddress()
	case "ipc":
		s.endpoint = "ipc://" + socketPath(s.t)
	default:
		s.endpoint = fmt.Sprint("inproc://", rand.Uint64())
		subject.InProcess = true
		peer.InProcess = true
	}
	s.peerRole = role{Kind: peerKind, Mechanism: "NULL", Identity: "peer", tuning: peer}
	s.startPeer()
	s.subject = s.newSubject(role{Kind: subjectKind, Mechanism: "NULL", tuning: subject})
	s.subject.connect(s.endpoint)

	from, to := s.subject, s.peer
	switch subjectKind {
	case "PUB":
		probe(s.t, member{party: from}, member{party: to}, "")
		return
	case "ROUTER":
		s.address = texts("peer")
		from, to = to, from
	case "PULL":
		from, to = to, from
	}
	must(s.t, from.send(texts("first")))
	_, err := to.receive(patience)
	must(s.t, err)
}

func (s *stage) startPeer() {
	s.peer = s.newPeer(s.peerRole)
	if s.peerRole.Kind == "SUB" {
		s.peer.subscribe("")
	}
	s.endpoint = s.peer.bind(s.endpoint)
}

func (s *stage) sendBurst(from actor, size int) error {
	for i := range burst {
		if err := from.send(slices.Concat(s.address, payload(fmt.Sprint(i), size))); err != nil {
			return err
		}
	}
	return nil
}

// receiveBurst reports whether the burst arrives whole and in order.
func (s *stage) receiveBurst(to actor, size int) bool {
	for i := 0; i < burst; {
		got, err := to.receive(s.wait)
		if len(got) == 1 {
			continue // a late probe
		}
		if !equal(got, payload(fmt.Sprint(i), size)) {
			s.t.Logf("message %d is %.10q, %v", i, got, err)
			return false
		}
		i++
	}
	return true
}

func (s *stage) judge(hasArrived bool, err error) outcome {
	switch {
	case err != nil:
		s.t.Log(err)
		return reported
	case hasArrived:
		return arrive
	}
	return silent
}

func startClose(a actor) <-chan error {
	closed := make(chan error, 1)
	go func() { closed <- a.Close() }()
	return closed
}

func (s *stage) closeBeforeReading(from, to actor) outcome {
	must(s.t, s.sendBurst(from, largeBytes))
	closed := startClose(from)
	<-time.After(pause)
	hasArrived := s.receiveBurst(to, largeBytes)
	return s.judge(hasArrived, <-closed)
}

func (s *stage) slowReceiver() outcome {
	s.join("PUSH", tuning{}, "PULL", tuning{ReceiveQueue: 10})
	return s.closeBeforeReading(s.subject, s.peer)
}

func (s *stage) senderClosesFirst() outcome {
	s.join("PULL", tuning{ReceiveQueue: 10, heartbeatWhenIdle: true}, "PUSH", tuning{})
	return s.closeBeforeReading(s.peer, s.subject)
}

func (s *stage) slowSubscriber() outcome {
	const size = 32 << 10 // so that the burst exceeds the buffers of both sides
	s.join("PUB", tuning{SendQueue: 10}, "SUB", tuning{ReceiveQueue: 10})
	err := s.sendBurst(s.subject, size)
	return s.judge(s.receiveBurst(s.peer, size), err)
}

func (s *stage) sendToFrozen(subject tuning) process {
	s.join("PUSH", subject, "PULL", tuning{})
	peer := s.peer.(process)
	peer.freeze()
	must(s.t, s.sendBurst(s.subject, smallBytes))
	return peer
}

func (s *stage) frozenAndResumed() outcome {
	peer := s.sendToFrozen(tuning{})
	closed := startClose(s.subject)
	<-time.After(pause)
	peer.resume()
	hasArrived := s.receiveBurst(s.peer, smallBytes)
	return s.judge(hasArrived, <-closed)
}

func (s *stage) frozenForGood() outcome {
	subject := tuning{Linger: pause}
	if s.hasHeartbeats {
		subject = tuning{HeartbeatTimeout: 2 * time.Second, Linger: 3 * time.Second}
	}
	s.sendToFrozen(subject)
	return s.judge(false, s.subject.Close())
}

func (s *stage) killedDuringClose() outcome {
	peer := s.sendToFrozen(tuning{Linger: time.Second})
	closed := startClose(s.subject)
	<-time.After(pause)
	peer.kill()
	return s.judge(false, <-closed)
}

func (s *stage) killedBeforeClose() outcome {
	s.sendToFrozen(tuning{Linger: pause}).kill()
	s.subject.awaitPeers(1, 1)
	return s.judge(false, s.subject.Close())
}

func (s *stage) killedAfterReading() outcome {
	s.join("PUSH", tuning{}, "PULL", tuning{})
	must(s.t, s.sendBurst(s.subject, smallBytes))
	hasArrived := s.receiveBurst(s.peer, smallBytes)
	if n, isOurs := s.subject.(*node); isOurs && s.hasHeartbeats {
		n.awaitPong() // without one, an unread PING would look like an unread message
	}
	s.peer.(process).kill()
	s.subject.awaitPeers(1, 1)
	return s.judge(hasArrived, s.subject.Close())
}

func (s *stage) receiverClosesFirst() outcome {
	s.join("PUSH", tuning{Linger: pause}, "PULL", tuning{ReceiveQueue: 10})
	must(s.t, s.sendBurst(s.subject, largeBytes))
	<-time.After(pause)
	s.peer.close()
	return s.judge(false, s.subject.Close())
}

func (s *stage) replierClosesFirst() outcome {
	s.join("REQ", tuning{}, "REP", tuning{})
	s.peer.close()
	if _, err := s.subject.receive(s.wait); errors.Is(err, ErrNoReply) {
		return reported
	}
	return silent
}

// restarts sends a burst while the peer is away.
func restarts(subjectKind, peerKind kind) func(*stage) outcome {
	return func(s *stage) outcome {
		s.join(subjectKind, tuning{keepSubscriptions: true}, peerKind, tuning{})
		s.peer.close()
		s.subject.awaitPeers(1, 1)
		if err := s.sendBurst(s.subject, smallBytes); err != nil {
			return s.judge(false, err)
		}
		s.startPeer()
		hasArrived := s.receiveBurst(s.peer, smallBytes)
		return s.judge(hasArrived, s.subject.Close())
	}
}
