package behaviour

import (
	"cmp"

	"github.com/weir-agent/weir/ingest/frame"
)

// writers follows the daemon's table in docs/spec/wire.md, "Numbered pushes". Its keys are names, or tokens.
type writers map[string]*writer

type writer struct {
	frame.Standing
	author [16]byte  // the token that wrote last
	owner  *[16]byte // the token that has claimed the name, or nil
}

// push returns the reply to a numbered push, and the records to store.
func (all writers) push(n frame.Numbering, records []string) (reply []byte, fresh []string) {
	key := "name " + n.Name
	if n.Name == "" {
		key = string(n.Token[:])
	}
	w := all[key]
	if w == nil {
		w = &writer{}
		all[key] = w
	}
	last, gap, stranger := n.First+uint64(len(records))-1, n.First > w.Last+1, n.Token != w.author
	status := frame.Stored
	switch {
	case n.First == 0:
		if n.Claim {
			w.owner = &n.Token
		}
		if n.Positioned {
			return frame.AppendStanding(nil, frame.Stored, w.Standing), nil
		}
		return frame.AppendProgress(nil, frame.Stored, w.Last), nil
	case w.owner != nil && *w.owner != n.Token, stranger && n.First <= w.Last:
		return frame.AppendProgress(nil, frame.Fenced, last), nil
	case (gap || stranger) && !n.Oldest:
		return frame.AppendNack(nil, frame.InternalError), nil
	case gap && n.Resent:
		status = frame.MaybeTwice
	}
	if gap && n.Positioned {
		w.Refused += n.First - 1 - w.Last
		w.LastRefused = n.First - 1
	}
	if last > w.Last {
		w.Position = cmp.Or(n.Position, w.Position)
		fresh = records[max(w.Last+1, n.First)-n.First:]
		w.Last, w.author = last, n.Token
	}
	return frame.AppendProgress(nil, status, last), fresh
}
