package zmq

import (
	"fmt"

	"github.com/weir-agent/weir/weida/zmq/internal/zmtp"
)

// The first byte of a subscription as a message, which is how ZMTP 3.0 and the application see it.
const (
	cancelMark    = 0
	subscribeMark = 1
)

// subscription adds or removes one interest in a prefix.
type subscription struct {
	prefix   string
	isCancel bool
}

func parseSubscription(frames [][]byte) (s subscription, ok bool) {
	if len(frames) != 1 || len(frames[0]) == 0 || frames[0][0] > subscribeMark {
		return s, false
	}
	return subscription{prefix: string(frames[0][1:]), isCancel: frames[0][0] == cancelMark}, true
}

func (s subscription) check() error {
	if len(s.prefix) > maxPrefixBytes {
		return fmt.Errorf("a subscription has %d bytes; the limit is %d", len(s.prefix), maxPrefixBytes)
	}
	return nil
}

func (s subscription) message() [][]byte {
	mark := byte(subscribeMark)
	if s.isCancel {
		mark = cancelMark
	}
	return [][]byte{append([]byte{mark}, s.prefix...)}
}

// encode returns the frame for a peer of ZMTP 3.1, which has commands, or of 3.0.
func (s subscription) encode(hasCommands bool) []byte {
	if !hasCommands {
		return zmtp.AppendMessage(nil, nil, s.message())
	}
	name := zmtp.Subscribe
	if s.isCancel {
		name = zmtp.Cancel
	}
	return zmtp.Command{Name: name, Data: []byte(s.prefix)}.Append(nil)
}

// entryBytes is roughly what a prefix costs in a filter, beyond its own bytes.
const entryBytes = 64

// filter is a set of counted prefixes.
type filter struct {
	counts  map[string]int
	lengths map[int]int // the number of prefixes of each length, so that matching needs one lookup for each length
	bytes   int
}

func newFilter() *filter {
	return &filter{counts: make(map[string]int), lengths: make(map[int]int)}
}

// apply reports whether the prefix has entered or left the set.
func (f *filter) apply(s subscription) (changed bool) {
	count := f.counts[s.prefix]
	switch {
	case !s.isCancel && count == 0:
		f.add(s.prefix)
		return true
	case !s.isCancel:
		f.counts[s.prefix]++
	case count == 1:
		f.remove(s.prefix)
		return true
	case count > 1:
		f.counts[s.prefix]--
	}
	return false
}

func (f *filter) add(prefix string) {
	f.counts[prefix] = 1
	f.lengths[len(prefix)]++
	f.bytes += len(prefix) + entryBytes
}

func (f *filter) remove(prefix string) {
	delete(f.counts, prefix)
	f.lengths[len(prefix)]--
	if f.lengths[len(prefix)] == 0 {
		delete(f.lengths, len(prefix))
	}
	f.bytes -= len(prefix) + entryBytes
}

func (f *filter) matches(topic []byte) bool {
	for length := range f.lengths {
		if length <= len(topic) && f.counts[string(topic[:length])] > 0 {
			return true
		}
	}
	return false
}
