package handoff

import (
	"context"
	"encoding/json"
	"errors"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// leaseTime is how long a lease is valid after it was written, by the server's clock.
	leaseTime = 30 * time.Second
	// renewalPause leaves time for several failed renewals.
	renewalPause = leaseTime / 3
	// retryPause follows a failed request.
	retryPause    = 2 * time.Second
	maxLeaseBytes = 4 << 10
	leaseVersion  = 1
)

// leaseContent is what a lease's object has. Other weirs go only by the object's time and its entity tag.
type leaseContent struct {
	Version int    `json:"version"`
	Host    string `json:"host"`
	// Holder lets a weir recognize its own lease after a response was lost.
	Holder string `json:"holder"`
	// Serial gives each write another entity tag.
	Serial uint64 `json:"serial"`
}

// next returns the text for a further write.
func (c *leaseContent) next() []byte {
	c.Serial++
	text, _ := json.Marshal(c) // It has only text and numbers.
	return append(text, '\n')
}

// lease is this weir's claim to a backlog. Once it is taken, a goroutine renews it, so that a slow upload cannot let it
// expire. Only one goroutine may call its methods.
type lease struct {
	client  *client
	trouble *trouble
	name    string
	// lost is signaled when another weir has written or deleted the lease.
	lost chan<- struct{}

	isHeld atomic.Bool
	// stopRenewing is nil unless the goroutine was started. While that runs, it owns the fields below.
	stopRenewing func()

	content leaseContent
	tag     string
	// mayExist is true if a write may have taken effect.
	mayExist bool
}

func (s *shared) newLease(backlog backlogName, lost chan<- struct{}) *lease {
	return &lease{
		client: s.client, trouble: s.trouble, name: backlog.lease(), lost: lost,
		content: leaseContent{Version: leaseVersion, Host: s.host, Holder: s.token()},
	}
}

// take writes the lease, and keeps renewing it. It fails with ErrChanged if another weir was faster. After any other
// error, it may be called again.
func (l *lease) take(ctx context.Context, c Condition) error {
	l.abandon()
	if err := l.write(ctx, c); err != nil {
		return err
	}
	l.isHeld.Store(true)
	renewing, cancel := context.WithCancel(context.WithoutCancel(ctx))
	var renewer sync.WaitGroup
	l.stopRenewing = func() {
		cancel()
		l.client.block(renewer.Wait)
	}
	l.client.start(&renewer, func() { l.renew(renewing) })
	return nil
}

func (l *lease) renew(ctx context.Context) {
	defer l.trouble.note(l, nil)
	pause := renewalPause
	for l.client.sleep(ctx, pause) {
		err := l.write(ctx, Condition{HasTag: l.tag})
		if errors.Is(err, ErrChanged) {
			l.isHeld.Store(false)
			signal(l.lost)
			return
		}
		l.trouble.note(l, err)
		pause = renewalPause
		if err != nil {
			pause = retryPause
		}
	}
}

// write stores the lease. If the condition fails, that may be the effect of an earlier write whose response was lost.
func (l *lease) write(ctx context.Context, c Condition) error {
	mayBeOwn := l.mayExist
	err := l.put(ctx, c)
	if !errors.Is(err, ErrChanged) {
		return err
	}
	if mayBeOwn {
		var tag string
		tag, err = l.findOwnTag(ctx)
		if err == nil {
			err = l.put(ctx, Condition{HasTag: tag})
		}
	}
	l.mayExist = !errors.Is(err, ErrChanged)
	return err
}

func (l *lease) put(ctx context.Context, c Condition) error {
	l.mayExist = true
	tag, err := l.client.put(ctx, l.name, l.content.next(), c)
	if err == nil {
		l.tag = tag
	}
	return err
}

// findOwnTag returns the entity tag of the stored lease, or ErrChanged if that is not this one.
func (l *lease) findOwnTag(ctx context.Context) (string, error) {
	text, tag, err := l.client.get(ctx, l.name, 0, maxLeaseBytes)
	if err != nil && !isUnavailable(err) {
		return "", err
	}
	var stored leaseContent
	if json.Unmarshal(text, &stored) != nil || stored.Holder != l.content.Holder {
		return "", ErrChanged
	}
	return tag, nil
}

// abandon stops renewing the lease, and leaves it to expire.
func (l *lease) abandon() {
	if l.stopRenewing != nil {
		l.stopRenewing()
		l.stopRenewing = nil
	}
	l.isHeld.Store(false)
}

// release deletes the lease, unless it is known to be another weir's. After an error, it may be called again.
func (l *lease) release(ctx context.Context) error {
	l.abandon()
	if !l.mayExist {
		return nil
	}
	err := l.client.delete(ctx, l.name)
	l.mayExist = err != nil
	return err
}
