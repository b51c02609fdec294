package handoff

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"
)

const (
	// probePause follows a test that has passed.
	probePause = 3 * time.Hour
	// rewritePause suits Cloudflare R2 and Google Cloud Storage, which allow one write a second for each name.
	rewritePause = 1100 * time.Millisecond
)

// probeSink is in the name of a test's object. No sink has this type, so the object is the lease of a backlog that does
// not exist, and that no release adopts.
var probeSink = SinkID{Name: "weir", Type: "test"}

var (
	errForgetsWrites = errors.New("test the bucket: the server does not return an object that it has just accepted")
	errRefusesClaims = errors.New("test the bucket: the server refuses a write with If-Match although the ETag " +
		"matches, so no weir could keep a lease or adopt the backlog of a crashed pod")
)

// probe proves that the bucket can do all that an outage will ask of it. One goroutine calls its methods.
type probe struct {
	client *client
	// name stays the same, so that a role which cannot delete leaves only one object.
	name    string
	content leaseContent
	// hasResult is set once the first test has ended. It is safe for concurrent use.
	hasResult atomic.Bool
}

func newProbe(c *client, host string) *probe {
	return &probe{
		client: c, name: newBacklogName(probeSink, c.token()).lease(),
		content: leaseContent{Version: leaseVersion, Host: host, Holder: c.token()},
	}
}

// Probe makes the test that a hand-off makes at its start. Its error says which right or feature is missing.
func Probe(ctx context.Context, b Bucket, host string) error {
	return newProbe(&client{bucket: b}, host).test(ctx, ctx)
}

// run tests the bucket whenever that is due. Once running is done it begins no further test, and once ctx is done it
// makes no further request.
func (p *probe) run(ctx, running context.Context, t *trouble) {
	afterFailure := retryPause
	for {
		err := p.test(ctx, running)
		t.note(p, err)
		p.hasResult.Store(true)
		pause := probePause
		if err == nil {
			afterFailure = retryPause
		} else {
			pause = afterFailure
			afterFailure = min(2*afterFailure, watchPause)
		}
		if !p.client.sleep(running, pause) {
			return
		}
	}
}

// test tries twice, because a single failure proves nothing, and because the first try may be too fast for the server.
func (p *probe) test(ctx, running context.Context) error {
	if p.try(ctx, func() {}) == nil {
		return nil
	}
	if !p.client.sleep(running, rewritePause) {
		return running.Err()
	}
	return p.try(ctx, func() { p.client.sleep(running, rewritePause) })
}

// try calls pause before each change of the object but the first.
func (p *probe) try(ctx context.Context, pause func()) error {
	_, err := p.client.put(ctx, p.name, p.content.next(), Condition{IsAbsent: true})
	if errors.Is(err, ErrChanged) { // An earlier try may have left the object, which the read will show.
		err = nil
	}
	if err == nil {
		err = p.readAndClaim(ctx, pause)
		pause()
	}
	return cmp.Or(err, p.client.delete(ctx, p.name))
}

// readAndClaim treats the object as an adopter treats an expired lease.
func (p *probe) readAndClaim(ctx context.Context, pause func()) error {
	text, tag, err := p.client.get(ctx, p.name, 0, maxLeaseBytes)
	if err != nil && !errors.Is(err, ErrMissing) {
		return err
	}
	if !bytes.Contains(text, []byte(p.content.Holder)) {
		return errForgetsWrites
	}
	entries, _, err := p.client.list(ctx, "")
	if err != nil {
		return err
	}
	if i := slices.IndexFunc(entries, func(e Entry) bool { return e.Name == p.name }); i >= 0 {
		tag = entries[i].Tag
	}
	pause()
	_, err = p.client.put(ctx, p.name, p.content.next(), Condition{HasTag: tag})
	if errors.Is(err, ErrChanged) {
		return errRefusesClaims
	}
	if err != nil {
		return fmt.Errorf("claim an object with If-Match: %w", err)
	}
	return nil
}
