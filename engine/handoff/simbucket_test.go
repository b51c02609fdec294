package handoff

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// weather is how the simulated bucket treats requests.
type weather uint8

const (
	fine           weather = iota
	down                   // Each request fails at once, without effect.
	hanging                // No request is answered.
	losesResponses         // Some requests take effect and fail, and some fail without effect.
	delays                 // Some requests fail, and take effect much later.
)

// simBucket is an object store in virtual time. Its fields are guarded by world.mu.
type simBucket struct {
	objects           map[string]simObject
	weather           weather
	latency           time.Duration
	ignoresConditions bool
	pageEntries       int
	// ignoresTokens makes it answer with the first page of a backlog, for ever.
	ignoresTokens bool
	// keepsFolders makes it list each folder that has ever had an object, as some servers do.
	keepsFolders bool
	folders      map[string]bool
	requests     Requests
	// refuses, unless it is nil, returns the error for a kind of request, or nil.
	refuses func(o operation, name string, c Condition) error
	// garbles, unless it is nil, may replace the answer to a read.
	garbles func(name string, data []byte) []byte
	// uploadTime is how much longer a write takes, which has no effect if it is canceled meanwhile.
	uploadTime time.Duration
	// ageError is added to the ages in a listing.
	ageError time.Duration
	// denies, unless it is nil, says which objects must not be read.
	denies func(name string) bool
	// failsUpload, unless it is nil, says which objects cannot be stored at present.
	failsUpload func(records []*pushed) bool
	// fineSince is when the weather last became fine.
	fineSince time.Time
}

type simObject struct {
	data      []byte
	tag       string
	writtenAt time.Time
	// records is nil unless a pod has written the object.
	records []*pushed
}

var errUnavailable = errors.New("503 ServiceUnavailable")

// connection is a pod's access to the bucket.
type connection struct {
	w   *world
	pod *pod
}

// request applies a request as the weather allows. apply is called with world.mu held.
func (c connection) request(ctx context.Context, count *uint64, o operation, name string, condition Condition,
	apply func() error,
) error {
	w := c.w
	if err := c.pod.awaitThaw(); err != nil {
		return err
	}
	w.mu.Lock()
	*count++
	w.traceLocked("%s %q", o.verb, name)
	uploadTime := w.bucket.uploadTime
	weather := w.bucket.weather
	latency := w.bucket.latency
	luck := w.luck.IntN(6)
	delay := time.Duration(w.luck.Int64N(int64(40 * time.Second)))
	w.mu.Unlock()
	applyNow := func() error {
		w.mu.Lock()
		defer w.mu.Unlock()
		if refuses := w.bucket.refuses; refuses != nil {
			if err := refuses(o, name, condition); err != nil {
				return err
			}
		}
		return apply()
	}
	if o == writing && uploadTime > 0 && !w.sleep(ctx, uploadTime) {
		return ctx.Err()
	}
	w.pass(latency / 2)
	switch {
	case weather == down, weather == losesResponses && luck == 0:
		return errUnavailable
	case weather == hanging:
		w.block(func() { <-ctx.Done() })
		return ctx.Err()
	case weather == delays && luck < 2:
		w.env.start(&w.background, func() {
			w.pass(delay)
			_ = applyNow()
		})
		return errUnavailable
	}
	err := applyNow()
	w.pass(latency / 2)
	if weather == losesResponses && luck < 3 {
		return errUnavailable
	}
	return errors.Join(c.pod.awaitThaw(), ctx.Err(), err)
}

func (c connection) Put(ctx context.Context, name string, data []byte, condition Condition) (string, error) {
	b := &c.w.bucket
	tag := fmt.Sprintf("%x", sha256.Sum256(data))
	return tag, c.request(ctx, &b.requests.Put, writing, name, condition, func() error {
		old, exists := b.objects[name]
		isFalse := condition.IsAbsent && exists || condition.HasTag != "" && condition.HasTag != old.tag
		if isFalse && !b.ignoresConditions {
			return ErrChanged
		}
		o := simObject{data: data, tag: tag, writtenAt: time.Now()}
		if folder, _, isInFolder := strings.Cut(name, "/"); isInFolder {
			b.folders[folder+"/"] = true
			o.records = c.w.noteUploadLocked(name, data)
			if b.failsUpload != nil && b.failsUpload(o.records) {
				return errUnavailable
			}
			if exists && old.tag != tag {
				c.w.t.Errorf("the object %s has changed", name)
			}
		}
		c.w.setObjectLocked(name, o)
		return nil
	})
}

func (c connection) Get(ctx context.Context, name string, maxBytes int64) ([]byte, string, error) {
	found := make(chan simObject, 1)
	err := c.request(ctx, &c.w.bucket.requests.Get, getting, name, Condition{}, func() error {
		if denies := c.w.bucket.denies; denies != nil && denies(name) {
			return ErrDenied
		}
		o, exists := c.w.bucket.objects[name]
		if !exists {
			return ErrMissing
		}
		if garbles := c.w.bucket.garbles; garbles != nil {
			o.data = garbles(name, o.data)
		}
		found <- o
		return nil
	})
	if err != nil {
		return nil, "", err
	}
	o := <-found
	return slices.Clone(o.data[:min(int64(len(o.data)), maxBytes)]), o.tag, nil
}

func (c connection) Delete(ctx context.Context, name string) error {
	return c.request(ctx, &c.w.bucket.requests.Delete, deleting, name, Condition{}, func() error {
		c.w.deleteObjectLocked(name)
		return nil
	})
}

func (c connection) List(ctx context.Context, folder, token string) (Page, error) {
	listed := make(chan Page, 1)
	err := c.request(ctx, &c.w.bucket.requests.List, enumerating, folder, Condition{}, func() error {
		listed <- c.w.bucket.page(folder, token)
		return nil
	})
	if err != nil {
		return Page{}, err
	}
	return <-listed, nil
}

func (connection) OldVersion(context.Context) (string, error) { return "", nil }

// page returns the entries after the token. They are in descending order, because a caller must not rely on any.
func (b *simBucket) page(folder, token string) (page Page) {
	if b.ignoresTokens && folder != "" {
		token = ""
	}
	entries := map[string]Entry{}
	for name, o := range b.objects {
		rest, isInside := strings.CutPrefix(name, folder)
		if inner, _, isDeeper := strings.Cut(rest, "/"); isInside && isDeeper {
			entries[inner+"/"] = Entry{Name: inner + "/"}
		} else if isInside {
			entries[rest] = Entry{Name: rest, Tag: o.tag, Bytes: int64(len(o.data)), Age: time.Since(o.writtenAt) + b.ageError}
		}
	}
	for name := range b.folders {
		if b.keepsFolders && folder == "" {
			entries[name] = Entry{Name: name}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(entries)) {
		if name <= token {
			continue
		}
		if len(page.Entries) == b.pageEntries {
			page.Next = page.Entries[len(page.Entries)-1].Name
			break
		}
		page.Entries = append(page.Entries, entries[name])
	}
	slices.Reverse(page.Entries)
	return page
}
