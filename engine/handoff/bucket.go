package handoff

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

// Bucket is the part of an object store under one prefix. All names are relative to that prefix. Each method makes one
// request, or a few to suit its server, which may have taken effect even if it fails. It must be safe for concurrent
// use. Its errors must have no secret, and wrap ErrDenied if a right is missing.
type Bucket interface {
	// Put stores an object atomically, and returns its entity tag. It fails with ErrChanged if the condition is false.
	// It may ignore the condition.
	Put(ctx context.Context, name string, data []byte, c Condition) (tag string, err error)
	// Get returns the first maxBytes of an object. It fails with ErrMissing if there is none.
	Get(ctx context.Context, name string, maxBytes int64) (data []byte, tag string, err error)
	// Delete removes an object, which need not exist.
	Delete(ctx context.Context, name string) error
	// List returns one page of what lies directly in a folder. The folder is empty, or ends with a slash. The token is
	// empty for the first page.
	List(ctx context.Context, folder, token string) (Page, error)
	// OldVersion returns the name of an object in any folder of which the server keeps a replaced or deleted version, or
	// "" if there is none. It fails if the server may keep versions, and does not list them.
	OldVersion(ctx context.Context) (name string, err error)
}

// These are the errors that a Bucket distinguishes.
var (
	ErrChanged = errors.New("the object has changed")
	ErrMissing = errors.New("the object does not exist")
	ErrDenied  = errors.New("the server refuses access")
)

// isUnavailable reports whether repeating a request for an object would not help. S3 denies access to a missing object
// if the caller may list only a prefix of the bucket, so ErrDenied does not prove that the object exists.
func isUnavailable(err error) bool { return errors.Is(err, ErrMissing) || errors.Is(err, ErrDenied) }

// Condition says when a Put may take effect. The zero value is always true.
type Condition struct {
	IsAbsent bool
	HasTag   string
}

// Page is a part of a listing.
type Page struct {
	Entries []Entry
	Next    string // the token of the next page; empty after the last
}

// Entry is an object, or a folder if its name ends with a slash. The name is relative to the folder that was listed.
type Entry struct {
	Name string
	// Tag changes with each write of the object, and serves as Condition.HasTag.
	Tag   string
	Bytes int64
	Age   time.Duration // by the server's clock
}

const (
	// A request may take requestTimeout, and a further second for each slowestBytesPerSecond of its object.
	requestTimeout        = 10 * time.Second
	slowestBytesPerSecond = 32 << 10
	// lateWriteTime is how long after its failure an upload is expected to take effect. A later one loses nothing, but
	// may disturb the order; see copier.keepsMoved.
	lateWriteTime = time.Minute
	// parallelRequests limits the concurrent requests of one copier or adopter.
	parallelRequests = 16
	// A listing ends after maxListedEntries or maxListedPages.
	maxListedEntries = 100_000
	maxListedPages   = 1000
)

// client gives each request to a Bucket a timeout, and counts it. It is safe for concurrent use.
type client struct {
	env
	bucket Bucket

	puts, gets, deletes, lists, failures atomic.Uint64
}

var errNoAnswer = errors.New("the bucket did not answer in time")

// timeoutFor returns the timeout of a request that transfers about that many bytes.
func timeoutFor(bytes int64) time.Duration {
	return requestTimeout + time.Duration(bytes/slowestBytesPerSecond)*time.Second
}

// call makes one request.
func (c *client) call(ctx context.Context, count *atomic.Uint64, timeout time.Duration,
	request func(context.Context) error,
) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	limited, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	count.Add(1)
	err := request(limited)
	if err == nil || errors.Is(err, ErrChanged) || errors.Is(err, ErrMissing) {
		return err
	}
	if errors.Is(ctx.Err(), context.Canceled) {
		return ctx.Err()
	}
	c.failures.Add(1)
	if limited.Err() != nil {
		return errNoAnswer
	}
	return err
}

func (c *client) put(ctx context.Context, name string, data []byte, condition Condition) (tag string, err error) {
	return c.putWithin(ctx, timeoutFor(int64(len(data))), name, data, condition)
}

func (c *client) putWithin(ctx context.Context, timeout time.Duration, name string, data []byte, condition Condition,
) (tag string, err error) {
	err = c.call(ctx, &c.puts, timeout, func(ctx context.Context) (err error) {
		tag, err = c.bucket.Put(ctx, name, data, condition)
		return err
	})
	return tag, describe(writing, err)
}

// get reads up to maxBytes of an object whose size is expected to be about bytes.
func (c *client) get(ctx context.Context, name string, bytes, maxBytes int64) (data []byte, tag string, err error) {
	err = c.call(ctx, &c.gets, timeoutFor(bytes), func(ctx context.Context) (err error) {
		data, tag, err = c.bucket.Get(ctx, name, maxBytes)
		return err
	})
	return data, tag, describe(getting, err)
}

func (c *client) delete(ctx context.Context, name string) error {
	err := c.call(ctx, &c.deletes, requestTimeout, func(ctx context.Context) error { return c.bucket.Delete(ctx, name) })
	return describe(deleting, err)
}

// list returns the entries of a folder, in no order. isCut says that it has more than the limits allow.
func (c *client) list(ctx context.Context, folder string) (all []Entry, isCut bool, err error) {
	return c.listExpecting(ctx, folder, func(Entry) bool { return false })
}

// listExpecting is like list, but the limits count neither an expected entry nor its page. It calls isExpected once for
// each entry.
func (c *client) listExpecting(ctx context.Context, folder string, isExpected func(Entry) bool,
) (all []Entry, isCut bool, err error) {
	var page Page
	countedEntries, countedPages := 0, 0
	for countedEntries < maxListedEntries && countedPages < maxListedPages {
		page, err = c.listPage(ctx, folder, page.Next)
		if err != nil {
			return nil, false, err
		}
		hasExpected := false
		for _, e := range page.Entries {
			switch {
			case isExpected(e):
				hasExpected = true
			case countedEntries == maxListedEntries:
				return all, true, nil
			default:
				countedEntries++
			}
			all = append(all, e)
		}
		if page.Next == "" {
			return all, false, nil
		}
		if !hasExpected {
			countedPages++
		}
	}
	return all, true, nil
}

// listPage returns an empty page if it fails.
func (c *client) listPage(ctx context.Context, folder, token string) (page Page, err error) {
	err = c.call(ctx, &c.lists, requestTimeout, func(ctx context.Context) (err error) {
		page, err = c.bucket.List(ctx, folder, token)
		return err
	})
	if err != nil {
		return Page{}, describe(enumerating, err)
	}
	return page, nil
}

// operation names a kind of request, and the right that it needs.
type operation struct{ verb, right string }

var (
	writing     = operation{"write to", "s3:PutObject"}
	getting     = operation{"read from", "s3:GetObject"}
	deleting    = operation{"delete from", "s3:DeleteObject"}
	enumerating = operation{"list", "s3:ListBucket"}
)

// describe leaves out the object's name, so that the text stays the same while a failure lasts.
func describe(o operation, err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, ErrDenied):
		return fmt.Errorf("%s the bucket, which needs %s: %w", o.verb, o.right, err)
	}
	return fmt.Errorf("%s the bucket: %w", o.verb, err)
}

func (c *client) requests() Requests {
	return Requests{Put: c.puts.Load(), Get: c.gets.Load(), Delete: c.deletes.Load(), List: c.lists.Load()}
}

// pacer runs requests in parallel while the bucket works. After a failure, one request must succeed first.
type pacer struct {
	env
	hasFailed bool
}

// each calls request for each index below n, and returns the first error. It starts no further call after an error.
func (p *pacer) each(n int, request func(i int) error) error {
	var next atomic.Int64
	if p.hasFailed && n > 0 {
		if err := request(0); err != nil {
			return err
		}
		p.hasFailed = false
		next.Store(1)
	}
	var failure atomic.Pointer[error]
	var workers sync.WaitGroup
	for range min(n, parallelRequests) {
		p.start(&workers, func() {
			for i := int(next.Add(1)) - 1; i < n && failure.Load() == nil; i = int(next.Add(1)) - 1 {
				if err := request(i); err != nil {
					failure.CompareAndSwap(nil, &err)
				}
			}
		})
	}
	if n > 0 {
		p.block(workers.Wait)
	}
	if err := failure.Load(); err != nil {
		p.hasFailed = true
		return *err
	}
	return nil
}
