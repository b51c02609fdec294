package ingest

import (
	"encoding/binary"
	"errors"

	"github.com/weir-agent/weir/ingest/frame"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// NumberedAppender is an Appender that also takes numbered pushes; *wab.Shard implements it. With
// any other Appender, the server answers them as a daemon that lacks them does.
type NumberedAppender interface {
	Appender
	AppendNumbered(n wab.Numbering, from record.Source, d record.Durability, payloads ...[]byte) (wab.Receipt, error)
	LastNumber(w wab.Writer, claim uint64) (uint64, error)
}

var _ NumberedAppender = (*wab.Shard)(nil)

// producer is the sender of a connection's latest numbered push.
type producer struct {
	token  [16]byte
	name   string
	writer wab.Writer
	app    NumberedAppender // that of the writer's shard; nil before the first numbered push
	names  nameStore        // app, or nil if it keeps no names
}

// numberedRun is what a numbered push adds to its frameRun.
type numberedRun struct {
	wab.Numbering
	app           NumberedAppender
	names         nameStore
	claim         bool
	wantsStanding bool
	receipt       wab.Receipt
	at            frame.Standing // for the reply
	err           error
}

// admitNumbered parses a numbered push, and adds its records to c.payloads.
func (c *conn) admitNumbered(payload []byte) (*numberedRun, error) {
	n, batch, err := frame.ParseNumbering(payload)
	if err != nil {
		return nil, err
	}
	p := &c.producer
	if p.app == nil || p.token != n.Token || p.name != n.Name {
		*p = c.newProducer(n)
	}
	switch {
	case p.app == nil:
		return nil, frame.ErrUnknownMessageType
	case p.names == nil && n.Positioned:
		return nil, frame.ErrReservedFlagsSet
	}
	if n.First > 0 {
		c.payloads, err = frame.ParseBatch(c.payloads, batch, c.srv.cfg.MaxBatchRecords, c.srv.cfg.MaxPayloadBytes)
	}
	token := max(1, binary.LittleEndian.Uint64(n.Token[:])^binary.LittleEndian.Uint64(n.Token[8:]))
	run, ok := c.srv.numberedRuns.Get().(*numberedRun)
	if !ok {
		run = new(numberedRun)
	}
	*run = numberedRun{
		Numbering: wab.Numbering{Writer: p.writer, First: n.First, Token: token, Oldest: n.Oldest, Resent: n.Resent},
		app:       p.app, names: p.names, claim: n.Claim, wantsStanding: n.Positioned && n.First == 0,
	}
	if p.names != nil {
		run.Naming = wab.Naming{Owner: c.owner.label, Name: n.Name, Position: n.Position, CountRefused: n.Positioned}
	}
	return run, err
}

func (c *conn) newProducer(n frame.Numbering) producer {
	p, shards := producer{token: n.Token, name: n.Name}, c.srv.appenders
	if n.Name == "" {
		p.writer = wab.NewWriter("unnamed of "+c.owner.id, string(n.Token[:]))
	} else {
		store, _ := shards[0].(nameStore) // each shard knows the names of all
		p.writer = c.owner.writer(n.Name, store)
	}
	p.app, _ = shards[p.writer.Shard(len(shards))].(NumberedAppender)
	p.names, _ = p.app.(nameStore)
	return p
}

// submit appends the records, or answers the question. It reports whether the reply is a Nack.
func (r *numberedRun) submit(d record.Durability, payloads [][]byte) (nacked bool) {
	switch {
	case r.First > 0:
		r.at.Last = r.First + uint64(len(payloads)) - 1
		r.receipt, r.err = r.app.AppendNumbered(r.Numbering, 0, d, payloads...)
	case r.names != nil:
		var n wab.Name
		n, r.err = r.names.Resume(r.Numbering, r.claim)
		r.at = frame.Standing{Last: n.Last, Position: n.Position, Refused: n.Refused, LastRefused: n.LastRefused}
	case r.claim:
		r.at.Last, r.err = r.app.LastNumber(r.Writer, r.Token)
	default:
		r.at.Last, r.err = r.app.LastNumber(r.Writer, 0)
	}
	return r.err != nil && !errors.Is(r.err, wab.ErrFenced)
}

// respondNumbered waits for a numbered push and appends its reply to s.out.
func (s *replyWriter) respondNumbered(run *frameRun) {
	count, r := &s.c.srv.count, run.numbered
	status := frame.Stored
	switch {
	case r.err != nil:
		count.failed.Add(uint64(run.records))
		s.out = r.appendReply(s.out, frame.Fenced)
		return
	case r.receipt.Wait() != nil:
		count.failed.Add(uint64(run.records))
		s.nack(frame.InternalError)
		return
	case r.receipt.Uncertain:
		status = frame.MaybeTwice
	}
	count.acked.Add(uint64(run.records))
	s.out = r.appendReply(s.out, status)
}

func (r *numberedRun) appendReply(dst []byte, status frame.Status) []byte {
	if r.wantsStanding {
		return frame.AppendStanding(dst, status, r.at)
	}
	return frame.AppendProgress(dst, status, r.at.Last)
}
