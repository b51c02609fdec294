package compaction

import (
	"encoding/binary"
	"testing"

	"github.com/weir-agent/weir/weida/broker"
)

// A new owner reads every log message before serving, so their number must stay low however small
// they are.
func TestLogOfSmallStepsStaysShort(t *testing.T) {
	const steps, maxMessages = 300_000, 10_000
	l := New(0)
	first, next := uint64(1), uint64(1) // log sequences
	write := func(size int) Place {
		at := Place{next, l.end}
		l.Wrote(size)
		next++
		return at
	}
	for i := range steps / 3 {
		seq := broker.Seq(i + 1)
		for _, op := range []broker.Op{
			{Kind: broker.OpAdmit, Seq: seq, Message: message(seq)},
			{Kind: broker.OpAttempt, Seq: seq, Attempt: 1},
			{Kind: broker.OpSettle, Seq: seq},
		} {
			l.Apply(op, write(100))
		}
		if records, old := l.Old(100); len(old) > 0 {
			size := 0
			for _, r := range records {
				size += len(r)
			}
			l.Moved(old, write(size))
		}
		if from, worth := l.Front(Place{next, l.end}); worth {
			first = from.At
			l.Removed(from)
		}
		if next-first > maxMessages {
			t.Fatalf("the log has %d messages after %d messages of the queue, want %d at most", next-first, i+1,
				maxMessages)
		}
	}
	if len(l.known) != broker.DefaultWindow {
		t.Errorf("%d ids are known, want %d", len(l.known), broker.DefaultWindow)
	}
}

func message(seq broker.Seq) *broker.Message {
	m := &broker.Message{Body: make([]byte, 10)}
	binary.BigEndian.PutUint64(m.ID[:], uint64(seq))
	return m
}
