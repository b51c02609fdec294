package weidasource

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/weir-agent/weir/internal/storedhttp"
	"github.com/weir-agent/weir/internal/uplink"
	"github.com/weir-agent/weir/sources"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

const (
	// maxPayloadBytes leaves room for the envelope.
	maxPayloadBytes = record.MaxBytes - uplink.MaxEnvelopeBytes
	// runRecords and runBytes limit one append.
	runRecords = 1024
	runBytes   = 512 << 10
)

// store appends records to the log, each in its envelope. It is safe for concurrent use.
type store struct {
	hop      string
	owner    string
	plain    place
	requests storedhttp.Heads[place]

	mu        sync.Mutex
	segments  *segments
	envelopes uplink.Envelopes
	buffer    []byte
	payloads  [][]byte // in buffer
}

// place is the log for a record, or the reason why it has none.
type place struct {
	log     sources.NumberedLog
	refusal string
}

func newStore(hub Hub) *store {
	placeOf := func(path string) place {
		if log, routed := hub.Route(path).(sources.NumberedLog); routed {
			return place{log: log}
		}
		return place{refusal: fmt.Sprintf("no sink of the hub takes %.96q: add that to the paths of one", path)}
	}
	owner := "source.weida " + hub.Name
	s := &store{hop: uplink.Hop(hub.Instance), owner: owner, plain: placeOf(PlainPath), segments: load(hub.Log, owner)}
	s.requests.Value = func(r *storedhttp.Request) place {
		target, err := url.ParseRequestURI(r.Target)
		if err != nil {
			return place{}
		}
		return placeOf(target.Path)
	}
	return s
}

func (s *store) placeOf(r *uplink.Record) place {
	mostBytes := maxPayloadBytes - len(r.Details)
	switch {
	case r.Passed(s.hop):
		return place{refusal: "the weirs form a loop: the hub has stored this record before. Change a weida sink's " +
			"url or source list, or give each weir its own data directory, not a copy"}
	case len(r.Via) >= uplink.MaxHops*uplink.HopBytes:
		return place{refusal: fmt.Sprintf("the record has passed %d weirs, which is the limit", uplink.MaxHops)}
	case len(r.Payload) == 0 || len(r.Payload) > mostBytes:
		return place{refusal: fmt.Sprintf("it has %d bytes, and a hub takes 1 to %d", len(r.Payload), mostBytes)}
	case r.Kind == record.KindRequest:
		return cmp.Or(s.requests.Of(r.Payload), place{refusal: "the hub cannot read this stored request: upgrade it"})
	}
	return s.plain
}

// appending is records on their way to the disk. wait must be called.
type appending struct {
	refused uplink.Refusals
	runs    []appendedRun
	rest    []uplink.Record // not appended
	err     error           // why
	// failed is set by wait to the records that have to be appended again.
	failed []uplink.Record
}

type appendedRun struct {
	records []uplink.Record
	wait    func() error
}

// wait returns once all records but the refused ones are on stable storage. After an error, all but a.failed are.
func (a *appending) wait() (uplink.Refusals, error) {
	err := a.err
	for _, run := range a.runs {
		if runErr := run.wait(); runErr != nil {
			err = runErr
			a.failed = append(a.failed, run.records...)
		}
	}
	a.failed = append(a.failed, a.rest...)
	return a.refused, err
}

// refusesAny reports whether append would refuse one of the records.
func (s *store) refusesAny(records []uplink.Record) bool {
	for i := range records {
		if s.placeOf(&records[i]).log == nil {
			return true
		}
	}
	return false
}

// append appends records in their order.
func (s *store) append(records []uplink.Record) *appending {
	a := new(appending)
	for at := 0; at < len(records); {
		to := s.placeOf(&records[at])
		if to.log == nil {
			a.refused.Add(at, true, to.refusal)
			at++
			continue
		}
		run := s.firstRun(records[at:], to)
		var wait func() error
		if run[0].Segment == "" {
			wait, a.err = s.appendByID(to.log, run[0])
		} else {
			wait, a.err = s.appendByPosition(to.log, run)
		}
		if a.err != nil {
			a.rest = records[at:]
			break
		}
		a.runs = append(a.runs, appendedRun{run, wait})
		at += len(run)
	}
	return a
}

// firstRun returns the first records that one append can take.
func (s *store) firstRun(records []uplink.Record, to place) []uplink.Record {
	if records[0].Segment == "" {
		return records[:1]
	}
	size := len(records[0].Payload)
	for n := 1; n < len(records); n++ {
		size += len(records[n].Details) + len(records[n].Payload)
		full := n == runRecords || size > runBytes
		if full || records[n].Head != records[0].Head || s.placeOf(&records[n]) != to {
			return records[:n]
		}
	}
	return records
}

// appendByID appends a message that has no position. Its id, if it has one, serves as an idempotency key.
func (s *store) appendByID(log sources.NumberedLog, r uplink.Record) (wait func() error, err error) {
	head := *r.Head
	head.Host = cmp.Or(head.Host, head.Peer, "unknown") // sinks put it into names and labels
	r.Head = &head
	stored := append(new(uplink.Envelopes).Append(nil, &r), r.Payload...)
	if r.ID == (record.ID{}) {
		ticket, err := log.Append(record.Durable, stored)
		return ticket.Wait, err
	}
	// The payload counts too, because the producers of a queue may choose the same ids.
	key := record.ComputeID(r.Peer+" "+string(r.ID[:]), 0, r.Payload)
	n := wab.Numbering{Writer: wab.NewWriter(s.owner+" ids", string(key[:])), First: 1}
	receipt, err := log.AppendNumbered(n, 0, record.Durable, stored)
	return receipt.Wait, err
}

// appendByPosition appends those records of one segment that the log lacks.
func (s *store) appendByPosition(log sources.NumberedLog, run []uplink.Record) (wait func() error, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	// With the peer in the name, no edge can make the hub drop another's records.
	seg := s.segments.get(wab.NewWriter(s.owner, run[0].Peer+"\n"+run[0].Segment))
	have := parseKnown(seg.appended.Value)
	have.used = time.Now().Unix()
	s.envelopLocked(run, &have)
	if len(s.payloads) == 0 {
		return seg.awaitLast(), nil
	}
	next := wab.Progress{Writer: seg.appended.Writer, Number: seg.appended.Number + uint64(len(s.payloads))}
	next.Value = have.String()
	// The value also lists the records of earlier appends. Without Oldest, it is stored only if they are.
	n := wab.Numbering{Writer: next.Writer, First: seg.appended.Number + 1, Oldest: seg.last == nil, Value: next.Value}
	receipt, err := log.AppendNumbered(n, 0, record.Durable, s.payloads...)
	if cap(s.buffer) > 4*runBytes {
		s.buffer = nil
		s.payloads = nil
	}
	if err != nil {
		return nil, err
	}
	seg.appended = next
	seg.last = sync.OnceValue(func() error {
		err := receipt.Wait()
		s.mu.Lock()
		defer s.mu.Unlock()
		seg.ended(next, err)
		return err
	})
	return seg.last, nil
}

// envelopLocked sets payloads to the stored forms of the records that are new to have, and adds them to it.
func (s *store) envelopLocked(run []uplink.Record, have *known) {
	size := 0
	for i := range run {
		size += s.envelopes.Size(&run[i]) + len(run[i].Payload)
	}
	s.buffer = slices.Grow(s.buffer[:0], size)
	s.payloads = s.payloads[:0]
	for i := range run {
		if isNew := have.add(run[i].Index, run[i].Appended); !isNew {
			continue
		}
		start := len(s.buffer)
		s.buffer = s.envelopes.Append(s.buffer, &run[i])
		s.buffer = append(s.buffer, run[i].Payload...)
		s.payloads = append(s.payloads, s.buffer[start:])
	}
}

// forPeer returns what a peer is told about an error of the log, which may name files.
func forPeer(err error) error {
	if errors.Is(err, wab.ErrFull) || errors.Is(err, wab.ErrNoSpace) {
		return errors.New("the hub's log is full: it takes more once its sinks have caught up")
	}
	return errors.New("the hub cannot write its log: see its status")
}
