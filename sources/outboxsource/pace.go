package outboxsource

import "time"

const (
	// quickPoll is the pause between polls while a few rows keep coming. It grows to one part in quietShare of the time
	// since the last row.
	quickPoll  = 6 * time.Millisecond
	quietShare = 20
	// The pause between slow polls is pollShare times as long as a poll, up to maxPause.
	pollShare = 5
	maxPause  = 10 * time.Second
	// fullPause is the least pause of a relay that has left rows unread, unless the sinks make room for many.
	fullPause = time.Second
)

// polled describes a poll.
type polled struct {
	found int           // new rows
	quiet time.Duration // since a poll last found one
	cost  time.Duration // of its listings
	// hasUnread is set if it has left rows for lack of room. isHopeless says that the next poll could read none either,
	// and would only find the rows that someone has deleted or changed.
	hasUnread, isHopeless bool
}

// pause returns the time from the start of that poll to the next. longest is the setting poll.
func (p polled) pause(longest time.Duration) time.Duration {
	forServer := p.cost + min(pollShare*p.cost, maxPause)
	switch {
	case p.isHopeless:
		return max(maxPause, longest)
	case p.hasUnread:
		return max(fullPause, forServer)
	}
	// Many small polls would cost a busy server more than they gain, so the pause grows with the rows of the last one.
	forCrowd := quickPoll * time.Duration(p.found) / 2
	return max(min(max(quickPoll, forCrowd, p.quiet/quietShare), longest), forServer)
}

// slowStatement is how long a statement for many rows should take at most. The relay does nothing else meanwhile.
const slowStatement = 500 * time.Millisecond

// statementSize is the number of rows for one kind of statement. It shrinks until a row that makes the statement fail is
// alone, or until a slow statement is quick.
type statementSize struct{ rows, most int }

func newStatementSize(most int) statementSize { return statementSize{rows: most, most: most} }

func (s *statementSize) failed(rows int) { s.rows = max(rows/8, 1) }

func (s *statementSize) succeeded(rows int, took time.Duration) {
	switch {
	case took > slowStatement:
		s.rows = max(rows/2, 1)
	case took < slowStatement/2 && rows >= s.rows:
		s.rows = min(2*s.rows, s.most)
	}
}
