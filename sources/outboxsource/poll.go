//go:build !nopostgres

package outboxsource

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/weir-agent/weir/engine/tracking"
)

const (
	// maxFetchRows limits the rows of one fetch. The relay asks for fewer if they would exceed usualFetchBytes, and stops
	// receiving them after maxFetchBytes.
	maxFetchRows    = 1000
	usualFetchBytes = 4 << 20
	maxFetchBytes   = 16 << 20
	// appendBytes is the size after which the copies of a fetch are stored in parts, so that a small WAL takes them.
	appendBytes = 256 << 10
	// fullPollInterval is how often a relay without room looks whether someone has deleted or corrected its rows.
	fullPollInterval = 10 * time.Second
	// pollShare makes the pause between slow polls that many times as long as a poll, up to maxPause.
	pollShare = 5
	maxPause  = 10 * time.Second
)

var errEnough = errors.New("the rest of the rows are left for the next fetch")

// reader is the state of the polls.
type reader struct {
	encoder   *encoder
	fetchRows int
	read      uint64

	pollAt   time.Time
	listedAt time.Time
	// pollTime is how long the last listing took, and earlierPollTime how long the one before.
	pollTime, earlierPollTime time.Duration
	// hasUnread is set if the last poll has left rows in the table for lack of room.
	hasUnread bool
	// listed counts the rows of the last poll, and sawAll says whether the table had no others.
	listed int
	sawAll bool
	// readAllAt is when the last poll began that left no row unread.
	readAllAt time.Time
}

func (r *reader) forgetPolls() {
	*r = reader{encoder: r.encoder, fetchRows: r.fetchRows, read: r.read}
}

func (r *relay) room() int {
	open, _ := r.term.Counts()
	return r.window.room(open)
}

// canReadOn reports whether rows are known to wait, and the sinks have confirmed enough to make a poll worthwhile.
func (r *relay) canReadOn() bool {
	if !r.hasUnread {
		return false
	}
	worthwhile := max(min(windowRows, r.o.MaxRows)/2, 1)
	canFinish := len(r.window.finishing) >= worthwhile && r.finishAt.IsZero()
	return canFinish || r.room() >= worthwhile
}

// poll lists the keys from the table's first row, and reads the rows that are new. A late commit is found next time.
func (r *relay) poll(ctx context.Context, stop <-chan struct{}) error {
	began := time.Now()
	if began.Before(r.pollAt) && !r.canReadOn() {
		return nil
	}
	open, _ := r.term.Counts()
	r.window.widenIfStuck(open, began)
	room := r.room()
	if room == 0 && r.hasUnread && began.Sub(r.listedAt) < fullPollInterval {
		r.pollAt = began.Add(r.o.Poll)
		return nil
	}
	unread, err := r.list(ctx, room)
	if err != nil {
		return fmt.Errorf("poll the table: %w", err)
	}
	for len(unread) > 0 && r.window.limit() == "" && !isClosed(stop) {
		term := r.term
		if err := r.renewIfDue(ctx); err != nil || r.term != term {
			return err
		}
		asked := unread[:min(len(unread), r.fetchRows)]
		isWhole, err := r.fetch(ctx, asked)
		if err != nil {
			return err
		}
		r.progress()
		if !isWhole {
			break
		}
		unread = unread[len(asked):]
	}
	r.hasUnread = r.hasUnread || len(unread) > 0
	if !r.hasUnread {
		r.readAllAt = began
	}
	// One slow poll has probably waited for a lock or a pooler, and has cost the server nothing.
	pause := min(pollShare*min(r.pollTime, r.earlierPollTime), maxPause)
	r.pollAt = began.Add(max(r.o.Poll, r.pollTime+pause))
	return nil
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// list returns up to room rows that have not been read, and withdraws the copies of those that are gone.
func (r *relay) list(ctx context.Context, room int) (unread []version, err error) {
	w := r.window
	began := time.Now()
	limit := len(w.present) + room + 1
	hasMore := false
	w.beginListing()
	listed, err := r.db.each(ctx, r.table.listSQL(limit), func(values [][]byte) error {
		switch {
		case w.see(values[0], values[1]):
		case len(unread) < room:
			unread = append(unread, version{key: string(values[0]), xmin: string(values[1])})
		default:
			hasMore = true
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	r.listedAt = began
	r.earlierPollTime = r.pollTime
	r.pollTime = time.Since(began)
	r.hasUnread = hasMore
	r.listed = listed
	r.sawAll = listed < limit

	gone := w.unseen()
	if len(gone) > 0 && !r.sawAll { // late commits may only have pushed them beyond the limit
		_, err := r.db.each(ctx, r.table.lookUpSQL(gone), func(values [][]byte) error {
			w.see(values[0], values[1])
			return nil
		})
		if err != nil {
			return nil, err
		}
		gone = w.unseen()
	}
	if len(gone) > 0 {
		r.term.Withdraw(w.forget(gone)...)
	}
	return unread, nil
}

// fetch reads rows and stores their copies. It reports false if it has stopped early, because the rows are much larger
// than the last ones, or because one has changed since the listing. The next poll then finds the order again.
func (r *relay) fetch(ctx context.Context, asked []version) (isWhole bool, err error) {
	t := r.table
	rows := make([]*row, 0, len(asked))
	payloads := make([][]byte, 0, len(asked))
	size := 0
	isWhole = true
	isFirst := true
	now := time.Now()
	_, err = r.db.each(ctx, t.fetchSQL(asked), func(values [][]byte) error {
		if isFirst {
			isFirst = false
			if string(values[0]) != t.server || string(values[1]) != t.signature {
				isWhole = false
				r.inspectAt = time.Time{}
			}
			return nil
		}
		size += len(values[bodyValue])
		if len(rows) > 0 && size > maxFetchBytes {
			return errEnough
		}
		for len(asked) > 0 && asked[0].key != string(values[keyValue]) { // those rows are gone
			asked = asked[1:]
		}
		isWhole = isWhole && len(asked) > 0 && asked[0].xmin == string(values[xminValue])
		if !isWhole {
			return nil
		}
		payload, created, err := r.encoder.encode(t, values)
		if err != nil {
			return err
		}
		size += max(len(payload)-len(values[bodyValue]), 0)
		payloads = append(payloads, payload)
		rows = append(rows, &row{
			version: asked[0], created: textOf(values[createdValue]), since: r.waitingSince(created, now),
			size: len(payload), listing: r.window.listing, isUnsendable: r.encoder.wasUnsendable(),
		})
		return nil
	})
	switch {
	case errors.Is(err, errEnough):
		isWhole = false
	case err != nil:
		return false, fmt.Errorf("read rows: %w", err)
	case r.inspectAt.IsZero():
		return false, errChanged
	}
	if len(rows) > 0 {
		r.fetchRows = min(max(usualFetchBytes/(size/len(rows)), 1), maxFetchRows)
	}
	return isWhole, r.store(ctx, rows, payloads)
}

// waitingSince returns when a new row began to wait, by this machine's clock.
func (r *relay) waitingSince(created, now time.Time) time.Time {
	if created.IsZero() {
		return now
	}
	since := created.Add(-r.serverAhead)
	if !r.table.created.hasTimeZone() { // it may be a local time, but the row is younger than the last complete poll
		since = later(since, r.readAllAt)
	}
	return earlier(since, now)
}

// store appends the copies of rows to the WAL. The server would be idle meanwhile, so it finishes the confirmed rows.
func (r *relay) store(ctx context.Context, rows []*row, payloads [][]byte) error {
	r.collect()
	var stored int
	var appendErr error
	var appending sync.WaitGroup
	term := r.term
	appending.Go(func() { stored, appendErr = appendCopies(term, rows, payloads) })
	var finishErr error
	if r.db.isOpen() { // a fetch that has stopped early has closed it
		finishErr = r.finish(ctx)
	}
	appending.Wait()
	now := time.Now()
	for _, added := range rows[:stored] {
		r.window.add(added, now)
	}
	r.read += uint64(stored)
	if appendErr != nil {
		return r.failToStore(ctx, appendErr)
	}
	return finishErr
}

// appendCopies gives each row the number of its copy, and returns how many of the first rows have one.
func appendCopies(term *tracking.Term, rows []*row, payloads [][]byte) (stored int, err error) {
	for stored < len(rows) {
		end, size := stored, 0
		for end < len(rows) && size < appendBytes {
			size += rows[end].size
			end++
		}
		number, err := term.Append(payloads[stored:end]...)
		if err != nil {
			return stored, err
		}
		for ; stored < end; stored++ {
			rows[stored].number = number
			number++
		}
	}
	return stored, nil
}

// failToStore returns the error for a failed append. A relay that has nothing to deliver and cannot store anything
// makes way for a standby.
func (r *relay) failToStore(ctx context.Context, err error) error {
	if errors.Is(err, r.term.Err()) { // the term had ended before
		return errTermEnded
	}
	if len(r.window.copies) == 0 {
		_ = r.resign(ctx, callsTimeout) // the lease expires otherwise
		r.abstainUntil = time.Now().Add(2 * standbyInterval)
	}
	return fmt.Errorf("store rows in the WAL: %w", err)
}
