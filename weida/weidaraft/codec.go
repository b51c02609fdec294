package weidaraft

//lint:file-ignore SA1019 Raft still fills in and reads its deprecated fields, so a transport must carry them.

import (
	"encoding/binary"
	"fmt"
	"math"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// maxEntries is the highest MaxAppendEntries that Raft allows.
	maxEntries = 1024
	// requestOverhead and entryOverhead bound the encoded size of an AppendEntries request without its
	// entries, and of an entry without its data and extensions.
	requestOverhead = 896
	entryOverhead   = 64
)

func entryBytes(entry *raft.Log) int { return entryOverhead + len(entry.Data) + len(entry.Extensions) }

// sizeHint returns a capacity that usually holds the encoded message.
func sizeHint(message any) int {
	const usualBytes = 320
	size := usualBytes
	if request, ok := message.(*raft.AppendEntriesRequest); ok {
		for _, entry := range request.Entries {
			size += entryBytes(entry)
		}
	}
	return size
}

// codec encodes or decodes the fields that its arguments point to.
type codec interface{ fields(pointers ...any) }

// visit lists the fields of a message in wire order, for both directions.
func visit(c codec, message any) error {
	switch m := message.(type) {
	case *raft.AppendEntriesRequest:
		c.fields(&m.RPCHeader, &m.Term, &m.Leader, &m.PrevLogEntry, &m.PrevLogTerm, &m.LeaderCommitIndex, &m.Entries)
	case *raft.AppendEntriesResponse:
		c.fields(&m.RPCHeader, &m.Term, &m.LastLog, &m.Success, &m.NoRetryBackoff)
	case *raft.RequestVoteRequest:
		c.fields(&m.RPCHeader, &m.Term, &m.Candidate, &m.LastLogIndex, &m.LastLogTerm, &m.LeadershipTransfer)
	case *raft.RequestVoteResponse:
		c.fields(&m.RPCHeader, &m.Term, &m.Peers, &m.Granted)
	case *raft.RequestPreVoteRequest:
		c.fields(&m.RPCHeader, &m.Term, &m.LastLogIndex, &m.LastLogTerm)
	case *raft.RequestPreVoteResponse:
		c.fields(&m.RPCHeader, &m.Term, &m.Granted)
	case *raft.InstallSnapshotRequest:
		c.fields(&m.RPCHeader, (*int)(&m.SnapshotVersion), &m.Term, &m.Leader, &m.LastLogIndex, &m.LastLogTerm,
			&m.Peers, &m.Configuration, &m.ConfigurationIndex, &m.Size)
	case *raft.InstallSnapshotResponse:
		c.fields(&m.RPCHeader, &m.Term, &m.Success)
	case *raft.TimeoutNowRequest:
		c.fields(&m.RPCHeader)
	case *raft.TimeoutNowResponse:
		c.fields(&m.RPCHeader)
	default:
		return fmt.Errorf("%T is not a Raft message", message)
	}
	return nil
}

// secondAddress returns the field in which a request repeats the address in its header, or nil.
func secondAddress(request any) []byte {
	switch r := request.(type) {
	case *raft.AppendEntriesRequest:
		return r.Leader
	case *raft.RequestVoteRequest:
		return r.Candidate
	case *raft.InstallSnapshotRequest:
		return r.Leader
	}
	return nil
}

type encoder struct{ out []byte }

func (e *encoder) number(n uint64) { e.out = binary.AppendUvarint(e.out, n) }

func (e *encoder) fields(pointers ...any) {
	for _, pointer := range pointers {
		switch f := pointer.(type) {
		case *uint64:
			e.number(*f)
		case *int64:
			e.number(uint64(*f))
		case *int:
			e.number(uint64(*f))
		case *raft.LogType:
			e.number(uint64(*f))
		case *bool:
			if *f {
				e.number(1)
			} else {
				e.number(0)
			}
		case *[]byte:
			e.number(uint64(len(*f)))
			e.out = append(e.out, *f...)
		case *time.Time:
			e.number(uint64(f.Unix()))
			e.number(uint64(f.Nanosecond()))
		case *raft.RPCHeader:
			e.fields((*int)(&f.ProtocolVersion), &f.ID, &f.Addr)
		case *[]*raft.Log:
			e.number(uint64(len(*f)))
			for _, l := range *f {
				e.fields(&l.Index, &l.Term, &l.Type, &l.Data, &l.Extensions, &l.AppendedAt)
			}
		}
	}
}

// decode overwrites every field of message, because Raft reuses its responses.
func decode(body []byte, message any) error {
	d := &decoder{rest: body}
	if err := visit(d, message); err != nil {
		return err
	}
	if d.invalid || len(d.rest) > 0 {
		return fmt.Errorf("%w: the body is not a valid %T", errMalformed, message)
	}
	return nil
}

type decoder struct {
	rest    []byte
	invalid bool
}

// number returns 0 if the next number is missing or above limit.
func (d *decoder) number(limit uint64) uint64 {
	n, size := binary.Uvarint(d.rest)
	if size <= 0 || n > limit {
		d.invalid = true
		return 0
	}
	d.rest = d.rest[size:]
	return n
}

// bytes returns a copy, so that a state machine that keeps one entry does not keep its whole batch in memory.
func (d *decoder) bytes() []byte {
	n := int(d.number(math.MaxInt32))
	if n > len(d.rest) {
		d.invalid = true
		return nil
	}
	b := append([]byte(nil), d.rest[:n]...)
	d.rest = d.rest[n:]
	return b
}

func (d *decoder) fields(pointers ...any) {
	for _, pointer := range pointers {
		switch f := pointer.(type) {
		case *uint64:
			*f = d.number(math.MaxUint64)
		case *int64:
			*f = int64(d.number(math.MaxInt64))
		case *int:
			*f = int(d.number(math.MaxInt32))
		case *raft.LogType:
			*f = raft.LogType(d.number(math.MaxUint8))
		case *bool:
			*f = d.number(1) == 1
		case *[]byte:
			*f = d.bytes()
		case *time.Time:
			seconds := int64(d.number(math.MaxUint64))
			nanoseconds := int64(d.number(uint64(time.Second - 1)))
			*f = time.Unix(seconds, nanoseconds).UTC()
		case *raft.RPCHeader:
			d.fields((*int)(&f.ProtocolVersion), &f.ID, &f.Addr)
		case *[]*raft.Log:
			*f = nil
			for range d.number(maxEntries) {
				l := new(raft.Log)
				d.fields(&l.Index, &l.Term, &l.Type, &l.Data, &l.Extensions, &l.AppendedAt)
				if d.invalid {
					return
				}
				*f = append(*f, l)
			}
		}
	}
}
