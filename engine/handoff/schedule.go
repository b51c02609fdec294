package handoff

import (
	"slices"
	"time"

	"github.com/weir-agent/weir/engine/account"
	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/wab"
)

// longOutage is how long a sink must have been stuck for other weirs to have left backlogs meanwhile.
const longOutage = 10 * time.Second

// mark says where the shards ended at a look.
type mark struct {
	at   time.Time
	ends []wab.Position
}

// marks tells the records that have waited for an interval from the newer ones. It measures the time for which this run
// has had a record, so a record's own time and changes of the clock do not matter.
type marks struct {
	interval time.Duration
	// recent begins with the newest mark that is at least an interval old, once there is one.
	recent []mark
}

func (m *marks) add(views []account.View) {
	latest := mark{at: time.Now()}
	for _, v := range views {
		latest.ends = append(latest.ends, v.End)
	}
	m.recent = append(m.recent, latest)
	for len(m.recent) > 1 && latest.at.Sub(m.recent[1].at) >= m.interval {
		m.recent = m.recent[1:]
	}
}

func (m *marks) latest() mark { return m.recent[len(m.recent)-1] }

// overdueBefore returns the position before which the records of a shard have waited for an interval.
func (m *marks) overdueBefore(shard int) wab.Position {
	oldest := m.recent[0]
	if m.latest().at.Sub(oldest.at) < m.interval {
		return wab.Position{}
	}
	return oldest.ends[shard]
}

// beginsBefore reports whether set has a position before end.
func beginsBefore(set tally.Ranges, end wab.Position) bool {
	return len(set) > 0 && set[0].From.Before(end)
}

// progress finds out whether a sink is stuck. A slow sink always has records that wait, and must adopt all the same. So
// a sink is stuck only if records are overdue, and it has finished none for an interval.
type progress struct {
	cursors []wab.Position // the first unfinished position of each shard at the last look, or zero
	movedAt time.Time
}

func (p *progress) isStuck(views []account.View, m *marks, lastAccepted time.Time) bool {
	cursors := make([]wab.Position, len(views))
	hasOverdue := false
	for shard, v := range views {
		if len(v.InLog) > 0 {
			cursors[shard] = v.InLog[0].From
		}
		hasOverdue = hasOverdue || beginsBefore(v.InLog, m.overdueBefore(shard))
	}
	if !slices.Equal(cursors, p.cursors) {
		p.cursors = cursors
		p.movedAt = time.Now()
	}
	return hasOverdue && time.Since(p.movedAt) >= m.interval && time.Since(lastAccepted) >= m.interval
}
