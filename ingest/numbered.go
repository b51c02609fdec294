package ingest

import (
	"encoding/binary"
	"errors"

	"github.com/weir-agent/weir/ingest/frame"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// producer is the sender of a connection's latest numbered push.
type producer struct {
	token  [16]byte
	name   string
	writer wab.Writer
	app    Appender // that of the writer's shard; nil before the first numbered push
}

// numberedRun is what a numbered push adds to its frameRun.
type numberedRun struct {
	wab.Numbering
	app           Appender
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
		app:       p.app, claim: n.Claim, wantsStanding: n.Positioned && n.First == 0,
	}
	run.Naming = wab.Naming{Owner: c.owner.Label, Name: n.Name, Position: n.Position, CountRefused: n.Positioned}
	return run, err
}

func (c *conn) newProducer(n frame.Numbering) producer {
	p, shards := producer{token: n.Token, name: n.Name}, c.srv.appenders
	if n.Name == "" {
		p.writer = wab.NewWriter("unnamed of "+c.owner.ID, string(n.Token[:]))
	} else {
		p.writer = c.owner.writer(n.Name, shards[0]) // each shard knows the names of all
	}
	p.app = shards[p.writer.Shard(len(shards))]
	return p
}

// submit appends the records, or answers the question. It reports whether the reply is a Nack.
func (r *numberedRun) submit(d record.Durability, payloads [][]byte) (nacked bool) {
	if r.First > 0 {
		r.at.Last = r.First + uint64(len(payloads)) - 1
		r.receipt, r.err = r.app.AppendNumbered(r.Numbering, 0, d, payloads...)
	} else {
		var n wab.Name
		n, r.err = r.app.Resume(r.Numbering, r.claim)
		r.at = frame.Standing{Last: n.Last, Position: n.Position, Refused: n.Refused, LastRefused: n.LastRefused}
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
