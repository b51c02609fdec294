package backlog

import (
	"slices"

	"github.com/weir-agent/weir/weida/broker"
)

const (
	// arrivalsTag marks a record of KindNext that holds arrivals. It is no version of a checkpoint.
	arrivalsTag = 0
	// maxArrivals is the number of arrivals at which they are thinned to half.
	maxArrivals = 1024
)

// arrival says that the messages from seq on arrived in that second of Unix time, or later.
type arrival struct {
	seq    broker.Seq
	second int64
}

// arrivalsRecord returns the record of some arrivals. next is as for Next.
func arrivalsRecord(next broker.Seq, all ...arrival) []byte {
	b := appendNumbers(Next(next), arrivalsTag)
	for _, a := range all {
		b = appendNumbers(b, uint64(a.seq), uint64(a.second))
	}
	return b
}

// hasArrivals reports whether r is a result of arrivalsRecord.
func (r *Record) hasArrivals() bool {
	return r.Kind == KindNext && len(r.Rest) > 0 && r.Rest[0] == arrivalsTag
}

// replayArrivals adds the arrivals of a record. One that follows a checkpoint repeats some, and may reach
// further back than the log.
func (x *index) replayArrivals(r *Record) {
	for d := (decoder{b: r.Rest[1:]}); len(d.b) > 0; {
		a := arrival{broker.Seq(d.uvarint()), int64(d.uvarint())}
		if d.bad {
			return
		}
		for len(x.arrivals) > 0 && x.lastArrival().seq >= a.seq {
			x.arrivals = x.arrivals[:len(x.arrivals)-1]
		}
		x.arrived(a)
	}
}

func (x *index) lastArrival() arrival {
	if len(x.arrivals) == 0 {
		return arrival{}
	}
	return x.arrivals[len(x.arrivals)-1]
}

// arrived adds an arrival, unless it is in the same second as the last.
func (x *index) arrived(a arrival) {
	if a.second == 0 || a.second == x.lastArrival().second {
		return
	}
	if len(x.arrivals) >= maxArrivals {
		x.arrivals = thinned(x.liveArrivals())
	}
	x.arrivals = append(x.arrivals, a)
}

// thinned drops the arrivals that follow closely on another. Their messages then seem older, by about a
// 500th of the time that all span.
func thinned(all []arrival) []arrival {
	var span int64 // a sum, because the clock may have been set back
	for i := 1; i < len(all); i++ {
		span += all[i].distance(all[i-1])
	}
	var kept []arrival
	for _, a := range all {
		if len(kept) == 0 || a.distance(kept[len(kept)-1]) > span/(maxArrivals/2) {
			kept = append(kept, a)
		}
	}
	return kept
}

func (a arrival) distance(b arrival) int64 { return max(a.second-b.second, b.second-a.second) }

// oldest returns the seq of the oldest message, or of the next if there is none.
func (x *index) oldest() broker.Seq {
	if len(x.pages) == 0 {
		return x.next
	}
	p := x.pages[0]
	seq := p.first
	for seq < p.last && !p.has(seq) {
		seq++
	}
	return seq
}

// liveArrivals returns the arrivals from that of the oldest message on.
func (x *index) liveArrivals() []arrival {
	oldest := x.oldest()
	for i, a := range slices.Backward(x.arrivals) {
		if a.seq <= oldest {
			return x.arrivals[i:]
		}
	}
	return x.arrivals
}

// oldestArrival returns broker.Summary.Oldest. A message that was stored without a time is at least as old
// as the first one with a time.
func (x *index) oldestArrival() int64 {
	live := x.liveArrivals()
	if x.count == 0 || len(live) == 0 {
		return 0
	}
	return live[0].second
}
