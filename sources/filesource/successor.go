package filesource

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"
)

// A runtime can rotate a container's log between any two lines, so a message may continue in the next file. Once
// that successor has text, the runtime has left the rotated file. The successor then waits until the rotated file is
// read to its end, and takes over its held text.

// succession is what a stream must do before its first read.
type succession uint8

const (
	mayRead     succession = iota
	isEmpty                // it has nothing to read, and its predecessor may still be written
	awaitsRead             // its predecessor is read in this round
	awaitsLater            // a scan must look at one of the two files, or saving the positions has failed
)

// mayTakeOver reports whether st is a container's log that has not begun.
func (st *stream) mayTakeOver() bool {
	return st.input.Options.Container && st.State <= draining && st.Offset == 0 && st.Held == nil
}

func (st *stream) successorHasText() bool { return st.successor != nil && st.successor.Size > 0 }

// passOnHeld hands held text to the successors of rotated files. It returns the streams that must not be read in
// this round. No append may await its ack.
func (s *Source) passOnHeld() map[*stream]succession {
	families := map[string][]*stream{} // by followed name
	for st := range s.active {
		st.successor = nil
		if st.mayTakeOver() || st.Held != nil && st.mayBeContinued() {
			families[st.Real] = nil
		}
	}
	if len(families) == 0 {
		return nil
	}
	for _, st := range s.streams {
		hadNoText := st.blank() && st.holder == nil && st.open == nil
		if family, ok := families[st.Real]; ok && st.State != ignored && !hadNoText {
			families[st.Real] = append(family, st)
		}
	}
	waits := map[*stream]succession{}
	for _, family := range families {
		slices.SortFunc(family, inOrderOfWriting)
		var previous *stream
		for _, st := range family {
			if previous != nil && previous.mayBeContinued() && st.mayTakeOver() {
				waits[st] = s.succeed(previous, st, waits[previous])
			}
			if waits[st] != isEmpty {
				previous = st
			}
		}
	}
	return waits
}

// inOrderOfWriting compares two streams of one followed name. It goes by their names, because the kubelet gives a
// file a new modification time when it compresses it.
func inOrderOfWriting(a, b *stream) int {
	x, y := stampOf(a.Real, a.Name), stampOf(b.Real, b.Name)
	byNumber := cmp.Or(cmp.Compare(len(x), len(y)), strings.Compare(x, y))
	switch {
	case a.holder == nil, b.holder == nil, x == y:
		return byAge(a, b)
	case len(x) >= dateDigits && len(y) >= dateDigits:
		return byNumber
	}
	return -byNumber // the highest number is the oldest, and the newest has none
}

// mayBeContinued reports whether the file of st has lost the followed name, and may end within a message.
func (st *stream) mayBeContinued() bool {
	// A pattern can match rotated files too, and they count as followed while no file has the plain name.
	hasSuffix := strings.HasPrefix(st.Name, st.Real+".")
	hasLostName := st.holder == nil || hasSuffix
	leftUnnoticed := st.State == following && hasLostName
	hasLeft := st.State == draining || leftUnnoticed
	return hasLeft && !st.failing && !st.hidden // an error may last, and must not stop the next file
}

// succeed has next take over from previous, if it is time. earlier is what previous itself waits for.
func (s *Source) succeed(previous, next *stream, earlier succession) succession {
	previous.successor = next
	// The order matters: whatever was written to previous, was written before the first text of next.
	size, found := next.sizeOnDisk()
	if found && size == 0 {
		return isEmpty
	}
	if earlier != mayRead {
		return earlier
	}
	previousSize, previousFound := previous.sizeOnDisk()
	if !found || !previousFound || previous.Truncated || previous.suspect {
		s.changed = s.changed || previous.holder != nil
		return awaitsLater
	}
	if next.holder != nil && next.holder.size == 0 { // a position must identify its file before it holds text
		s.changed = true
		return awaitsLater
	}
	hasGrown := !previous.packed() && !previous.polled && previousSize > previous.end
	if !previous.readToEnd || hasGrown {
		previous.last.done = false
		s.activate(previous)
		return awaitsRead
	}
	previous.successor = nil
	if previous.Held == nil || len(previous.Held.Earlier) >= maxEarlierFiles {
		return mayRead
	}
	if err := s.handOver(previous, next); err != nil {
		s.failed(fmt.Errorf("save the positions: %w", err))
		previous.successor = next
		return awaitsLater
	}
	return mayRead
}

// handOver moves the held text, in one write of both positions, so that after a crash exactly one stream has it.
func (s *Source) handOver(previous, next *stream) error {
	h := *previous.Held
	h.Earlier = append(slices.Clip(h.Earlier), earlierFile{Stream: previous.ID, End: previous.Offset})
	gives, takes := previous.position, next.position
	gives.Held = nil
	takes.Held = &h
	s.dirty[previous], s.dirty[next] = true, true // in case that a failed write has stored them
	if err := s.store.set([]position{gives, takes}, nil); err != nil {
		return err
	}
	previous.position, next.position = gives, takes
	s.activate(previous)
	s.activate(next)
	return nil
}

// sizeOnDisk returns the present size of the file of st, and whether that is where it was.
func (st *stream) sizeOnDisk() (size int64, found bool) {
	var info os.FileInfo
	var err error
	switch {
	case st.open != nil:
		info, err = st.open.Stat()
	case st.holder != nil:
		info, err = os.Stat(st.Name)
	default:
		return 0, false
	}
	if err != nil || identityOf(info) != st.File {
		return 0, false
	}
	return info.Size(), true
}
