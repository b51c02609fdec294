package account

import (
	"cmp"
	"errors"
	"iter"
	"slices"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// readAheadBytes limits what Waiting keeps of each shard's log between two calls.
const readAheadBytes = 256 << 10

// Part is a run of waiting records from one segment, in the order of the log.
type Part struct {
	// Records has those that the sink takes, as the log stores them.
	Records []record.Record
	// Letters has those of Records that are dead or parked, and may have further ones.
	Letters map[record.ID]*deadletter.Letter
	// Seen has the positions that were read, including those of records that the sink does not take. No waiting record
	// lies between them.
	Seen tally.Ranges
	// Next is where the next call should continue.
	Next wab.Position
}

// Read reads the first records that waited in a range of a shard at the last look. It stops at maxRecords, and before a
// record that would exceed maxBytes, unless that is the first.
//
// A record that has moved since the look, or that cannot be read, is passed over and is not in Seen. The next look
// shows whether it still waits. The part is valid even with an error.
func (w *Waiting) Read(shard int, r wab.Range, maxRecords, maxBytes int) (Part, error) {
	rest := w.views[shard].Waiting.After(r.From)
	if len(rest) == 0 || !rest[0].From.Before(r.To) {
		return Part{Next: r.To}, nil
	}
	nextSegment := wab.Position{Segment: rest[0].From.Segment + 1}
	if nextSegment.Before(r.To) {
		r.To = nextSegment
	}
	letters := letterCursor{store: w.letters, unread: w.shards[shard].lettersIn(r), maxBytes: maxBytes}
	letters.failures = map[record.ID]*deadletter.Letter{}
	part := Part{Next: r.To, Letters: letters.failures}
	var found []record.Record
	bytes := 0
	for at := range positionsIn(rest, r) {
		var isSeen bool
		var err error
		found, isSeen, err = w.readAt(shard, at, &letters, found[:0])
		if err != nil {
			return part, errors.Join(err, letters.err)
		}
		if !isSeen && len(part.Seen) == 0 {
			continue
		}
		for i := range found {
			bytes += len(found[i].Payload)
		}
		exceedsLimits := len(part.Records)+len(found) > maxRecords || bytes > maxBytes
		if !isSeen || exceedsLimits && len(part.Records) > 0 {
			part.Next = at
			break
		}
		part.Records = append(part.Records, found...)
		part.Seen.Add(tally.Run(at, 1))
	}
	return part, letters.err
}

// positionsIn iterates over the positions of set that are in r. No range of set may span segments.
func positionsIn(set tally.Ranges, r wab.Range) iter.Seq[wab.Position] {
	return func(yield func(wab.Position) bool) {
		for _, run := range set {
			at := run.From
			if at.Before(r.From) {
				at = r.From
			}
			for ; at.Before(run.To); at.Index++ {
				if !at.Before(r.To) || !yield(at) {
					return
				}
			}
		}
	}
}

// readAt appends the sink's records at a position to found. There are several only after a merge of data directories.
func (w *Waiting) readAt(shard int, at wab.Position, letters *letterCursor, found []record.Record,
) (_ []record.Record, isSeen bool, err error) {
	found, isSeen = letters.appendAt(found, at)
	if !w.views[shard].InLog.Has(at) {
		return found, isSeen, nil
	}
	s := w.account.shards[shard]
	inLog, err := w.shards[shard].log.recordAt(s.log, at)
	if inLog == nil {
		return found, isSeen && len(found) > 0, err
	}
	isAlsoLetter := slices.ContainsFunc(found, func(r record.Record) bool { return r.ID == inLog.ID })
	if !isAlsoLetter && s.takes(inLog.Source, at) && !w.ignores(inLog.Source) && w.account.Rules().Wants(inLog) {
		found = append(found, *inLog)
	}
	return found, isSeen, nil
}

// letterCursor reads letters a page at a time, for ascending positions.
type letterCursor struct {
	store    *deadletter.Store
	maxBytes int
	unread   []deadletter.Place
	page     []*deadletter.Letter             // of the first places in unread
	err      error                            // the first
	failures map[record.ID]*deadletter.Letter // the dead and parked letters that it has appended
}

// appendAt appends the letters at a position to found, and reports whether it has read them all.
func (c *letterCursor) appendAt(found []record.Record, at wab.Position) (_ []record.Record, hasAll bool) {
	hasAll = true
	for len(c.unread) > 0 && positionOf(c.unread[0]) == at {
		if len(c.page) == 0 {
			c.readPage()
		}
		if letter := c.page[0]; letter != nil {
			found = append(found, letter.Record)
			if isFailure(letter.Kind()) {
				c.failures[letter.ID] = letter
			}
		} else {
			hasAll = false
		}
		c.page = c.page[1:]
		c.unread = c.unread[1:]
	}
	return found, hasAll
}

func (c *letterCursor) readPage() {
	refs := make([]deadletter.Ref, min(len(c.unread), pageLetters))
	for i := range refs {
		refs[i] = c.unread[i].Ref
	}
	var err error
	c.page, err = c.store.ReadAnyKind(refs, c.maxBytes)
	c.err = cmp.Or(c.err, err)
}

// logCursor reads the log at positions that mostly ascend. A new reader scans its segment from the start, so the cursor
// keeps its reader between the calls.
type logCursor struct {
	reader *wab.Reader
	last   wab.Position    // that was asked for
	ahead  []record.Record // of the segment of last
}

// recordAt returns nil if the log no longer has a readable record at that position.
func (c *logCursor) recordAt(log *wab.Shard, at wab.Position) (*record.Record, error) {
	if c.reader == nil || at.Segment != c.last.Segment || at.Before(c.last) {
		c.close()
		c.reader = log.NewReader(at)
	}
	c.last = at
	for {
		for len(c.ahead) > 0 && c.ahead[0].Index < at.Index {
			c.ahead = c.ahead[1:]
		}
		if len(c.ahead) > 0 {
			break
		}
		var err error
		c.ahead, err = c.reader.Next(nil, pageLetters, readAheadBytes, wab.Position{Segment: at.Segment + 1})
		if len(c.ahead) == 0 {
			return nil, err
		}
	}
	if c.ahead[0].Index != at.Index {
		return nil, nil
	}
	return &c.ahead[0], nil
}

// closeIfPassed closes the reader once the sink no longer needs its place, so that it keeps no deleted file open.
func (c *logCursor) closeIfPassed(unfinished tally.Ranges) {
	if !unfinished.Has(c.last) {
		c.close()
	}
}

func (c *logCursor) close() {
	if c.reader != nil {
		_ = c.reader.Close() // It has only read.
	}
	*c = logCursor{}
}
