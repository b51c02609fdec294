package filesource

import (
	"cmp"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// facts is what one scan has found out. A family is a followed name and its rotations.
type facts struct {
	now, began time.Time
	streams    []sighting
	unknown    []*candidate // the files that keep no stream, oldest first
	about      map[*candidate]newcomer
	// By family, for those that have an unknown file:
	families map[string][]*sighting
	files    map[string][]*candidate
}

// sighting is what a scan has found out about a stream.
type sighting struct {
	stream  *stream
	known   position   // the stream's, and what its open file has gained
	own     *candidate // the file with its inode and birth time, or nil
	ownText likeness   // of own, or else of its open file
	handle  handle
	others  []comparison // with the unknown files of its family, if it may have moved
}

// handle is the state of an open file that the listing lacks.
type handle uint8

const (
	closed    handle = iota // there is none, or it has lost the stream's text
	removed                 // it has no name any more, or has one on a new mount of its volume
	elsewhere               // it was moved out of sight
)

type comparison struct {
	file     *candidate
	likeness likeness
}

// newcomer is what a scan has found out about an unknown file.
type newcomer struct {
	unready  bool // it cannot be told yet what its text is
	first    bool // this is the first scan of its followed path
	leftOut  bool // StartAt or IgnoreOlder applies to it
	excluded bool
	copyOf   original
}

// keepsOwn reports whether the stream is still in its file. A read that fails proves nothing against that.
func (s *sighting) keepsOwn() bool {
	return s.own != nil && (s.ownText == hasAll || s.ownText == unreadable)
}

// truncated reports whether the stream's file has outlived its text.
func (s *sighting) truncated() bool { return s.known.Truncated || s.own != nil && !s.keepsOwn() }

// filesWithText returns the other files that have all the stream's text, oldest first.
func (s *sighting) filesWithText() (all []*candidate) {
	for _, other := range s.others {
		if other.likeness == hasAll {
			all = append(all, other.file)
		}
	}
	return all
}

// observe reads what decide needs to know. It changes no stream.
func (s *Source) observe(l *listing) *facts {
	f := &facts{
		now: l.now, began: s.began, streams: make([]sighting, len(s.streams)), about: map[*candidate]newcomer{},
		families: map[string][]*sighting{}, files: map[string][]*candidate{},
	}
	owned := make(map[*candidate]bool, len(s.streams))
	for i, st := range s.streams {
		own := l.ownFile(st)
		f.streams[i] = sighting{stream: st, known: st.position, own: own}
		if own != nil && st.describes(own) { // a copy may be written over an earlier one
			owned[own] = true
		}
	}
	// Copies come first. If their original is truncated meanwhile, the check of its stream then shows that.
	originals := l.findOriginals(owned)
	kept := make(map[*candidate]bool, len(s.streams))
	for i := range f.streams {
		seen := &f.streams[i]
		l.checkOwn(seen)
		if seen.keepsOwn() {
			kept[seen.own] = true
		} else if seen.stream.mayHaveMoved() {
			l.addStrangers(filepath.Dir(seen.known.Real))
		}
	}
	for _, c := range l.files {
		if !kept[c] {
			f.unknown = append(f.unknown, c)
			f.about[c] = l.describe(c, originals[c])
		}
	}
	if len(f.unknown) > 0 {
		l.compareUnknown(f)
	}
	return f
}

// mayHaveMoved reports whether it is worth looking for st under any name in its directory.
func (st *stream) mayHaveMoved() bool {
	searchedBefore := st.open != nil && !st.absent.IsZero()
	return st.State <= draining && !searchedBefore
}

// ownFile returns the file that st was last seen in, under any name, or nil.
func (l *listing) ownFile(st *stream) *candidate {
	if st.Truncated {
		return nil
	}
	if l.files[st.File] == nil && st.mayHaveMoved() {
		l.addStrangers(filepath.Dir(st.Real))
	}
	c := l.files[st.File]
	if c == nil || !st.mayBeIn(c) || !st.wasIn(c) {
		return nil
	}
	return c
}

// mayBeIn is false for an ignored stream and a file that a path asks for.
func (p *position) mayBeIn(c *candidate) bool { return p.State != ignored || c.path == "" }

// wasIn reports whether c, which has the inode of st's file, is that file. Inodes are reused at once.
func (st *stream) wasIn(c *candidate) bool {
	switch {
	case st.open != nil:
		return true
	case st.Birth != 0 && c.birth != 0:
		return st.Birth == c.birth
	}
	// Without birth times, the inode counts only where a rotator is unlikely to have made another file with it.
	switch {
	case c.packed() != st.packed():
		return false
	case c.modified == st.Modified && c.size == st.Size:
		return true
	case st.Missed != 0:
		return false
	case c.name == st.Name:
		return st.State == following || st.watched && !c.packed()
	}
	return !st.blank() && c.family() != st.Real
}

// checkOwn finds out whether a stream's own file still has its text.
func (l *listing) checkOwn(s *sighting) {
	c := s.own
	if c == nil {
		if s.stream.open != nil && !s.known.Truncated {
			l.checkOpen(s)
		}
		return
	}
	if s.known.describes(c) && !l.copied[c] && !s.stream.suspect {
		s.ownText = hasAll
		return
	}
	s.ownText = l.compare(&s.known, c, l.source.budget.allows(&s.known, c.size, l.now))
}

// checkOpen is checkOwn for a file that is only still open. It adds what the file has gained to s.known, so
// that the stream gives it up only for a file that has all its text.
func (l *listing) checkOpen(s *sighting) {
	text := s.stream.open
	s.handle = elsewhere
	if text.deleted() || l.isRemounted(&s.known) {
		s.handle = removed
	}
	info, err := text.Stat()
	if err != nil || s.known.packed() { // the next read reports the error
		return
	}
	now := candidate{name: s.known.Name, size: info.Size(), modified: info.ModTime().UnixNano()}
	if now.readEnds(text) != nil {
		return
	}
	s.ownText, err = s.known.compare(text, false)
	switch {
	case err != nil:
	case s.ownText == hasAll:
		s.known.see(&now)
	default:
		s.handle = closed
		s.known.Truncated = true
	}
}

// describe gathers the facts about an unknown file that do not depend on a stream.
func (l *listing) describe(c *candidate, copyOf original) newcomer {
	if c.isStranger() {
		return newcomer{}
	}
	path := cmp.Or(c.path, l.followed[c.origin.name])
	o := &l.source.inputOf(path).Options
	about := newcomer{first: l.isFirst(path), copyOf: copyOf, excluded: c.path == "" && excludes(o.Exclude, c.name)}
	if about.first && c.path != "" && !l.source.upgrading {
		tooOld := o.IgnoreOlder > 0 && l.now.UnixNano()-c.modified > int64(o.IgnoreOlder)
		about.leftOut = o.StartAt == StartAtEnd || tooOld
	}
	if l.isBeingCompressed(c) {
		about.unready = true
		return about
	}
	// Its ends are read again, because it may be unknown only through a truncation since the listing.
	c.start = nil
	readable := l.sample(c) && !l.unsure[c]
	about.unready = !readable && l.failed[c.name] == nil
	if c.origin.name != "" {
		mayBecomeCopy := c.size == 0 && (c.path == "" || l.named[c.origin.name] != nil)
		about.unready = !readable || mayBecomeCopy
	}
	return about
}

// isBeingCompressed reports whether c may still be written by a compressor, which removes its input last.
func (l *listing) isBeingCompressed(c *candidate) bool {
	return c.packed() && l.named[plainName(c.name)] != nil && l.now.Sub(c.since) < rotationWindow
}

// isFirst reports whether path was never followed, and is only matched by patterns that were never scanned.
func (l *listing) isFirst(path string) bool {
	return !l.source.resumed[path] &&
		!slices.ContainsFunc(l.source.scanned, func(e selection) bool { return e.has(path) })
}

// compareUnknown compares each stream that may have moved with the unknown files that may hold it.
func (l *listing) compareUnknown(f *facts) {
	slices.SortFunc(f.unknown, olderFirst)
	unknown := map[string][]*candidate{}
	var strangers []*candidate
	for _, c := range f.unknown {
		if c.isStranger() {
			strangers = append(strangers, c)
		} else {
			unknown[c.family()] = append(unknown[c.family()], c)
		}
	}
	for _, c := range l.files {
		if unknown[c.family()] != nil {
			f.files[c.family()] = append(f.files[c.family()], c)
		}
	}
	for i := range f.streams {
		s := &f.streams[i]
		related := unknown[s.known.Real]
		if related != nil {
			f.families[s.known.Real] = append(f.families[s.known.Real], s)
		}
		if s.keepsOwn() && !s.own.isStranger() {
			continue
		}
		for _, c := range related {
			l.compareWith(f, s, c)
		}
		stem := strings.TrimSuffix(s.known.Real, filepath.Ext(s.known.Real))
		for _, c := range strangers {
			if c.name == s.known.Name || s.known.pastHeading() && strings.HasPrefix(c.name, stem) {
				l.compareWith(f, s, c)
			}
		}
	}
	for _, family := range f.families {
		l.compareWithFollowed(family)
	}
}

// compareWithFollowed finds out whether the followed file of a family repeats the text of a rotation that may
// have moved.
func (l *listing) compareWithFollowed(family []*sighting) {
	i := slices.IndexFunc(family, func(s *sighting) bool { return s.keepsOwn() && s.own.name == s.known.Real })
	if i < 0 {
		return
	}
	followed := family[i]
	for _, s := range family {
		files := s.filesWithText()
		if len(files) == 0 || s.known.Name == s.known.Real {
			continue
		}
		heir := files[0]
		s.others = append(s.others, comparison{followed.own, l.compare(&s.known, followed.own, false)})
		followed.others = append(followed.others, comparison{heir, l.compare(&followed.known, heir, false)})
	}
}

// compareWith adds to f how the unknown file c relates to the stream of s.
func (l *listing) compareWith(f *facts, s *sighting, c *candidate) {
	about := f.about[c]
	wasOverwritten := s.truncated() && c.id == s.known.File && s.stream.wasIn(c)
	// A file that was written well after the stream's went away is another one, unless it has only been
	// mounted again, or is a rotation that was made while its volume was away.
	sameInode := c.id.Inode == s.known.File.Inode && c.birth == s.known.Birth
	renumbered := sameInode && c.id != s.known.File
	volumeIsBack := s.known.Away && (c.id.Device == s.known.File.Device || s.stream.volume != replaced)
	isSameOrRotated := sameInode || !c.ownName
	cameWithVolume := volumeIsBack && isSameOrRotated
	remounted := renumbered || cameWithVolume
	tooLate := s.known.Missed != 0 && c.modified > s.known.Missed+int64(l.source.set.lostAfter) && !remounted
	if about.unready || wasOverwritten || tooLate || !s.known.mayBeIn(c) {
		return
	}
	found := l.compare(&s.known, c, true)
	switch {
	case found == unreadable:
		about.unready = true
	case found == hasAll && s.known.State == ignored && !s.known.packed() && c.length > s.known.seenEnd():
		found = differs // an ignored stream would hide the rest
	case found != hasAll && found != differs && l.isCutFrom(s, c):
		about.copyOf = original{removed: s, unchanged: true}
	}
	f.about[c] = about
	s.others = append(s.others, comparison{c, found})
}

// compare returns how much of the text of p is in c. whole is as for position.compare.
func (l *listing) compare(p *position, c *candidate, whole bool) likeness {
	if !l.sample(c) {
		return unreadable
	}
	if !p.Head.starts(c.start) {
		return differs
	}
	found := differs
	readable := l.inspect(c, func(text *content) (err error) {
		if p.packed() && c.packed() {
			found, err = p.comparePacked(text)
			return err
		}
		found, err = p.compare(text, whole)
		if err != nil || found == differs {
			return err
		}
		return c.measure(text)
	})
	if !readable {
		return unreadable
	}
	return found
}

// olderFirst puts rotated files before followed ones, and each kind in the order of writing.
func olderFirst(a, b *candidate) int {
	return cmp.Or(cmp.Compare(min(len(b.origin.name), 1), min(len(a.origin.name), 1)),
		cmp.Compare(a.modified, b.modified), cmp.Compare(len(b.name), len(a.name)), strings.Compare(b.name, a.name))
}
