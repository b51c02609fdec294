package account

import (
	"strings"
	"testing"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/wab"
)

func at(index uint64) wab.Position { return wab.Position{Segment: 1, Index: index} }

// openWithTen returns an account with ten records in its log, and their letters.
func openWithTen(t *testing.T, kind deadletter.Kind) (*Account, []deadletter.Letter) {
	o := open(t, t.TempDir())
	write(t, o, 0, strings.Repeat(strings.Repeat("x", 100)+" ", 10))
	o.Cursors = []Cursor{o.Log.Shards()[0]}
	a := Open(o)
	reader := a.shards[0].NewReader(wab.Position{})
	defer reader.Close()
	records, err := reader.Next(nil, 10, 1<<20, wab.Position{})
	must(t, err)
	var letters []deadletter.Letter
	for _, r := range records {
		letters = append(letters, deadletter.Letter{Record: r}.As(kind))
	}
	return a, letters
}

func TestEachStepOfASpillLeavesTheBacklogAsItIs(t *testing.T) {
	a, letters := openWithTen(t, deadletter.Spilled)
	inLog := a.Undelivered().LimitBytes()
	want := func(step string, records int64) {
		t.Helper()
		u := a.Undelivered()
		b, _ := a.Balance(nil)
		if u.Backlog(0).Records != records || u.ToSend() != records || b.Waiting != records || b.Stored != 10 {
			t.Errorf("%s: the backlog is %+v, %d are to send, and the balance is %+v", step, u.Backlog(0), u.ToSend(), b)
		}
		if n := u.LimitBytes(); n > inLog || n < records*100 {
			t.Errorf("%s: the backlog has %d bytes, and had %d in the log", step, n, inLog)
		}
	}
	must(t, a.opts.Letters.Add(t.Context(), letters[2:]...))
	want("the letters are stored", 10)
	a.shards[0].Settle(at(1), nil, []wab.Range{{From: at(3), To: at(11)}}, []tally.Outcome{{Kind: tally.Passed, Records: 8}})
	want("they are finished after the cursor", 10)
	a.shards[0].Settle(at(11), nil, nil, []tally.Outcome{{Kind: tally.Accepted, Records: 2}})
	want("the cursor has passed them", 8)
}

func TestParkedRecordsAreToSendButNotBacklog(t *testing.T) {
	for kind, toSend := range map[deadletter.Kind]int64{
		deadletter.Dead: 0, deadletter.Requeued: 10, deadletter.Failed: 10, deadletter.Blocked: 10,
	} {
		a, letters := openWithTen(t, kind)
		must(t, a.opts.Letters.Add(t.Context(), letters...))
		a.shards[0].Settle(at(11), nil, nil, []tally.Outcome{{Kind: tally.Passed, Records: 10}})
		u := a.Undelivered()
		if u.ToSend() != toSend || u.HasWork() != (toSend > 0) || u.Backlog(0) != (Backlog{}) || u.Queue().Records != 10 {
			t.Errorf("kind %d: %d to send, the backlog %+v, and the queue %+v", kind, u.ToSend(), u.Backlog(0), u.Queue())
		}
	}
}
