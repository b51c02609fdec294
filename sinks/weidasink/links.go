package weidasink

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/weir-agent/weir/internal/base/beat"
	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/steer"
)

const (
	// headStart is how long the other addresses are dialed before a web:// address is too.
	headStart = 250 * time.Millisecond
	// dialStagger is how long a dial runs before another one starts, from a new source port.
	dialStagger = 2 * time.Second
	// gatePoll is how soon a delayed redial notices that the other links are lost too.
	gatePoll = 250 * time.Millisecond
)

var (
	// errListed ends the call of Open through which links learns what is up.
	errListed = errors.New("the links are listed")
	// errLinkGone means that a link was lost between its choice and its use.
	errLinkGone = errors.New("the connection was lost")
)

// links waits until a link can take requests, and returns all that can.
func (s *Sink) links(ctx context.Context) (up []steer.Link, err error) {
	list := func(links []steer.Link) (int, error) {
		up = links
		return 0, errListed
	}
	if _, _, err := s.requester.Open(steer.With(ctx, list), weida.Meta{}); !errors.Is(err, errListed) {
		return nil, err
	}
	return up, nil
}

// linksNow is like links, but does not wait.
func (s *Sink) linksNow() []steer.Link {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	up, _ := s.links(ctx) // there are none after an error
	return up
}

// openOn opens a request on one link.
func (s *Sink) openOn(ctx context.Context, link steer.Link, meta weida.Meta) (
	*weida.OutgoingTransfer, *weida.ReplyStream, error,
) {
	only := func(up []steer.Link) (int, error) {
		if i := slices.Index(up, link); i >= 0 {
			return i, nil
		}
		return 0, errLinkGone
	}
	return s.requester.Open(steer.With(ctx, only), meta)
}

// replaceLink closes the link to url and dials it again, which resolves its name again and uses a new source port.
func (s *Sink) replaceLink(ctx context.Context, url string) error {
	_ = s.requester.Disconnect(url) // it fails only for an address that is not connected
	defer s.receivers.left()
	return s.connect(ctx)
}

// dialOne dials url, unless it is connected or being redialed, and returns the outcome of the first dial that ends. A
// load balancer may send a dial to a dead server, so while the sink has no link, another starts after each
// dialStagger. The earlier ones go on, because the network may only be slow.
func (s *Sink) dialOne(ctx context.Context, url string) error {
	if s.hasFixedPort || s.requester.PeerCount() > 0 {
		return s.requester.Connect(ctx, url)
	}
	var dials sync.WaitGroup
	defer dials.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	first := make(chan error, 1)
	for {
		dials.Go(func() {
			select {
			case first <- s.requester.Connect(ctx, url):
			default:
			}
		})
		select {
		case err := <-first:
			return err
		case <-time.After(dialStagger):
		}
	}
}

// dialAndNote is like dialOne, and tells the table of each failure, also when the link is redialed later.
func (s *Sink) dialAndNote(ctx context.Context, url string) error {
	addr := s.receivers.addressOf(url)
	note := func(err error) {
		if errors.Is(err, context.DeadlineExceeded) {
			err = errConnectTimeout
		}
		if errors.Is(err, errConnectTimeout) && addr.Carrier != weida.OverQUIC {
			err = errNoAnswer
		}
		s.receivers.dialFailed(url, s.errorOutcomeAt(addr, err), time.Now())
	}
	gate := func(ctx context.Context, failure error) {
		note(failure)
		for ctx.Err() == nil && !slices.Contains(s.receivers.dueDials(time.Now()), url) {
			beat.Sleep(ctx, gatePoll)
		}
	}
	err := s.dialOne(steer.WithGate(ctx, gate), url)
	if err != nil && !errors.Is(ctx.Err(), context.Canceled) {
		note(err)
	}
	return err
}

// startDials dials those of urls that are not being dialed. It does so in the background, so that a receiver that is
// down does not delay the others.
func (s *Sink) startDials(urls []string) (started int, _ <-chan error) {
	outcomes := make(chan error, len(urls))
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, url := range urls {
		if s.closed || s.dialing[url] {
			continue
		}
		s.dialing[url] = true
		started++
		s.background.Go(func() {
			if s.set.direct && strings.HasPrefix(url, weida.SchemeWeb+":") {
				beat.Sleep(s.open, headStart)
			}
			ctx, cancel := context.WithTimeoutCause(s.open, s.set.ConnectTimeout, errConnectTimeout)
			defer cancel()
			err := s.dialAndNote(ctx, url)
			s.mu.Lock()
			delete(s.dialing, url)
			s.mu.Unlock()
			s.startChecks()
			outcomes <- err
		})
	}
	return started, outcomes
}

// dial dials all addresses and returns when one has connected or all have failed. It skips
// addresses that are connected or reconnecting.
func (s *Sink) dial(ctx context.Context) error {
	if len(s.set.urls) == 1 {
		err := s.dialAndNote(ctx, s.set.urls[0])
		if err != nil && ctx.Err() != nil && s.set.direct {
			return errConnectTimeout
		}
		return err
	}
	started, outcomes := s.startDials(s.receivers.dueDials(time.Now()))
	if s.requester.PeerCount() > 0 {
		return nil
	}
	err := errConnectTimeout
	for range started {
		select {
		case one := <-outcomes:
			if one == nil {
				return nil
			}
			// An address that answers says more than one that does not.
			if timedOut := errors.Is(one, context.DeadlineExceeded) || errors.Is(one, errConnectTimeout); !timedOut {
				err = one
			}
		case <-ctx.Done():
			return err
		}
	}
	return err
}

// connect ensures that a link exists or is being redialed. One caller dials at a time, and the
// callers waiting for it share its error.
func (s *Sink) connect(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return context.Cause(ctx)
	}
	s.maintain()
	if s.requester.PeerCount() > 0 {
		return nil
	}
	s.mu.Lock()
	seen := s.dials
	s.mu.Unlock()
	select {
	case s.dialLock <- struct{}{}:
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	defer func() { <-s.dialLock }()
	s.mu.Lock()
	lastErr := s.dialErr
	waited := s.dials != seen
	s.mu.Unlock()
	if waited && lastErr != nil {
		return lastErr
	}
	limit, cancel := context.WithTimeoutCause(ctx, s.set.ConnectTimeout, errConnectTimeout)
	defer cancel()
	err := s.dial(limit)
	if ctx.Err() != nil {
		return context.Cause(ctx) // do not share this caller's cancellation
	}
	s.mu.Lock()
	s.dials++
	s.dialErr = err
	s.mu.Unlock()
	return err
}
