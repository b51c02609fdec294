package filesource

import (
	"cmp"
	"crypto/rand"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// rotationWindow is how long after a rotation an unknown file with a rotated name counts as its result.
const rotationWindow = time.Minute

// scan decides which file holds which stream. A stream is the text that a program wrote to a followed path
// between two rotations; files come and go, and hold one for a while.
//
// A file continues a stream if it has the stream's first line, and the last 1 KiB before its offset. Below
// 1 KiB of stored text, it must also have the last bytes that a scan saw. These rules apply in order:
//
//  1. A file that has not changed, or is still open, keeps its stream if it continues it.
//  2. Each other stream, longest first, takes a file that continues it: the one with its name and inode, a
//     rotation of its path, the file at its path, or another in its directory. An open file is given up only
//     for one that has all its text.
//  3. For each file that is left, the first row that fits applies.
//
// The rows are:
//
//	the file                                               result
//	is compressed, and its input still exists              it waits
//	has a rotated name, and is empty or the start of a     it is a copy, and waits for the truncation
//	  stream's file
//	continues a stream whose own file goes on differently  the stream moves to it; that file was truncated
//	is a copy that ends before the stream's offset         the stream is finished
//	matches a path                                         a new stream
//	has a rotated name, and the followed name has changed  a new stream, written between two scans
//	  hands or has the same first line
//	has a rotated name                                     an ignored stream
//
// docs/files.md, "Limits", has the histories that these rules cannot tell apart.
func (s *Source) scan(now time.Time) {
	l := s.list(now)
	for _, st := range s.wake(l.followedAs) {
		s.resumed[st.Path] = true
	}
	families := map[string][]*stream{}
	var orphans []*stream
	for _, st := range s.streams {
		families[st.Real] = append(families[st.Real], st)
		if !s.keepHolder(l, st) {
			orphans = append(orphans, st)
		}
	}
	// The longest text is the best proof, so it chooses first.
	slices.SortStableFunc(orphans, func(a, b *stream) int {
		return cmp.Or(cmp.Compare(b.Offset, a.Offset), cmp.Compare(b.GlimpseEnd, a.GlimpseEnd))
	})
	unknown, related := l.unknown(), map[string][]*candidate{}
	for _, c := range unknown {
		related[c.family()] = append(related[c.family()], c)
	}
	for _, st := range orphans {
		s.findHolder(l, st, related[st.Real])
	}
	for _, st := range s.wake(l.movedTo) {
		s.bind(l, st, l.files[st.File], true)
		families[st.Real] = append(families[st.Real], st)
	}
	for i := 0; i < len(unknown); i++ {
		if c := unknown[i]; c.stream == nil {
			if freed := s.admit(l, c, families); freed != nil {
				unknown = append(unknown, freed)
			}
		}
	}
	s.settle(l)
}

// followedAs returns the link or pattern by which the name of a dormant stream is still followed, or "".
func (l *listing) followedAs(st *stream) string {
	if st.State == following && slices.Contains(origins(st.Name), origin{st.Real, true}) { // a file of its own
		return ""
	}
	return l.followed[st.Real]
}

// movedTo returns the followed path that the file of a dormant stream has, or "". It reserves the file for st.
func (l *listing) movedTo(st *stream) string {
	c := l.files[st.File]
	if c == nil || c.path == "" || !mayHold(c, st) || st.Head.Len+st.Tail.Len == 0 || !l.holds(c, st) {
		return ""
	}
	c.stream = st
	return c.path
}

// unknown returns the files that hold no stream, in the order of their text. A copy of a followed
// file comes after that file, so that it never takes its place.
func (l *listing) unknown() []*candidate {
	var all, copies []*candidate
	live := map[string]*candidate{}
	for _, c := range l.files {
		if c.stream == nil {
			all, live[c.name] = append(all, c), c
		}
	}
	slices.SortFunc(all, olderFirst)
	all = slices.DeleteFunc(all, func(c *candidate) bool {
		of := live[c.origin.name]
		isCopy := of != nil && c.size > 0 && !l.isUnfinished(c) && l.sample(c, false) && l.sample(of, false) &&
			headOf(c.start).starts(of.start) && l.sample(c, true) && l.inspect(of, c.isStartOf)
		if isCopy {
			copies = append(copies, c)
		}
		return isCopy
	})
	return append(all, copies...)
}

// olderFirst puts rotated files before followed ones, and each kind in the order of writing.
func olderFirst(a, b *candidate) int {
	return cmp.Or(cmp.Compare(min(len(b.origin.name), 1), min(len(a.origin.name), 1)),
		cmp.Compare(a.modified, b.modified), cmp.Compare(len(b.name), len(a.name)), strings.Compare(b.name, a.name))
}

// inspect calls look with the text of c. After an error it notes c as unreadable, and returns false.
func (l *listing) inspect(c *candidate, look func(*content) (bool, error)) bool {
	text, err := openContent(c.name, c.id)
	ok := false
	if err == nil {
		ok, err = look(text)
		text.Close() // read only
	}
	if l.fail(c.name, err); err != nil {
		l.unsure[c] = true
	}
	return ok && err == nil
}

// sample reads the start of c and, if whole is set, its end.
func (l *listing) sample(c *candidate, whole bool) bool {
	return c.start != nil && (!whole || c.tail.Len > 0) || l.inspect(c, func(text *content) (ok bool, err error) {
		start, err := text.read(make([]byte, headBytes), 0)
		if err == nil {
			c.start = start
		}
		if whole && err == nil {
			if c.length, c.tail, err = text.end(); err != nil {
				c.tail = fingerprint{}
			}
		}
		return true, err
	})
}

// packedEnd returns the fingerprint of the bytes of c before size, as they are on disk.
func (l *listing) packedEnd(c *candidate, size int64) (end fingerprint) {
	l.inspect(c, func(text *content) (bool, error) {
		n := min(size, tailBytes)
		b, err := (&content{File: text.File}).read(make([]byte, n), size-n)
		end = fingerprintOf(b)
		return true, err
	})
	return end
}

// mayHold reports whether the names allow c to hold st.
func mayHold(c *candidate, st *stream) bool {
	switch {
	case c.stream != nil, st.State == ignored && c.path != "":
		return false
	case c.name == st.Real && st.State != following && st.State != missing: // a new file with the same heading
		return st.proven()
	case c.path == "" && c.family() != st.Real: // only its text can vouch for it
		return st.Head.Len+st.Tail.Len > 0 || st.open != nil
	}
	return true
}

// holds reports whether c has the text of st.
func (l *listing) holds(c *candidate, st *stream) bool {
	packed := unpacker(c.name) != nil
	switch {
	case !l.sample(c, false) || !st.Head.starts(c.start):
		return false
	case packed && unpacker(st.Name) != nil: // such a file is only renamed, or written to its end
		grows := c.id == st.File && c.name == st.Name && c.size > st.Size && (st.State != finished || st.proven())
		return (c.size == st.Size || grows) && l.packedEnd(c, st.Size) == st.Packed
	case unpacker(st.Name) != nil && !st.proven():
		return false
	case st.State >= finished && st.State != missing && !st.proven(): // the heading alone proves too little
		return l.sample(c, true) && (c.length == st.Offset || c.id == st.File) && l.inspect(c, st.continuedBy)
	}
	return st.Offset+st.GlimpseEnd == 0 || l.inspect(c, st.continuedBy)
}

// keeps is like holds for the file with st's inode, which keeps st while it cannot be read. That
// excuse is not open to a file that is being compressed: it may only have reused the name and the inode.
func (l *listing) keeps(c *candidate, st *stream) bool {
	if l.isUnfinished(c) {
		return c.name == st.Name && l.holds(c, st)
	}
	return l.holds(c, st) || l.unsure[c] && c.name == st.Name
}

// keepHolder looks for st in the file with its inode.
func (s *Source) keepHolder(l *listing, st *stream) bool {
	c, before := l.files[st.File], st.holder
	st.holder = nil
	// The inode of a closed file may have been reused, even for a copy with its size and time.
	unchanged := c != nil && c == before && (c.name == st.Name || st.State != following)
	if c != nil && mayHold(c, st) &&
		(unchanged || (st.open != nil || st.proven() && c.name == st.Name) && l.keeps(c, st)) {
		s.bind(l, st, c, c != before)
		return true
	}
	if st.open != nil {
		if ok, err := st.continuedBy(st.open); !ok && err == nil { // truncated or overwritten
			s.close(st)
		} else if st.Head.Len == 0 { // it has got its first text since the last scan
			start, _ := st.open.read(make([]byte, headBytes), 0) // the next read reports an error
			st.Head, st.Arrived = headOf(start), l.now.UnixNano()
		}
	}
	return false
}

// findHolder looks for st in related, the files with its followed name or a rotation of that, and then
// in the other files of its directory.
func (s *Source) findHolder(l *listing, st *stream, related []*candidate) {
	same := l.files[st.File]
	if st.Head.Len+st.Tail.Len == 0 { // under another name, its file is read as an unknown one
		switch {
		case same == nil || st.Created != 0 && created(same.name) != st.Created:
		case same.name == st.Name && mayHold(same, st):
			s.bind(l, st, same, true)
		case same.family() == st.Real && st.State <= draining:
			s.finish(st)
		}
		return
	}
	keeps := same != nil && mayHold(same, st) && l.keeps(same, st)
	if keeps && (same.name == st.Name || same.family() != st.Real || unpacker(st.Name) != nil) {
		s.bind(l, st, same, true)
		return
	}
	holds := func(c *candidate) bool {
		if c == nil || !mayHold(c, st) || l.isUnfinished(c) || !l.holds(c, st) {
			return false
		}
		// The file that is still open is given up only for one that has all its text.
		return st.open == nil || c.id == st.File || (st.proven() || st.open.deleted()) &&
			l.inspect(c, func(text *content) (bool, error) {
				length, tail, err := st.open.end()
				if err != nil {
					return false, err
				}
				return text.has(length, tail)
			})
	}
	if i := slices.IndexFunc(related, holds); i >= 0 {
		s.bind(l, st, related[i], true)
		return
	}
	if st.State > draining || !st.absent.IsZero() && st.open != nil {
		return
	}
	dir := filepath.Dir(st.Real)
	stem := strings.TrimSuffix(st.Real, filepath.Ext(st.Real))
	for _, c := range l.others(dir) {
		if (c.id == st.File || st.proven() && strings.HasPrefix(c.name, stem)) && holds(c) {
			s.bind(l, st, c, true)
			return
		}
	}
}

// others returns the files in dir that neither match nor look rotated.
func (l *listing) others(dir string) []*candidate {
	all, ok := l.strangers[dir]
	if !ok {
		for _, e := range l.readDir(dir) {
			if name := filepath.Join(dir, e.Name()); !l.named[name] && !strings.HasSuffix(name, ".tmp") {
				if c := l.add(name, ""); c != nil {
					all = append(all, c)
				}
			}
		}
		l.strangers[dir] = all
	}
	return all
}

// isUnfinished reports whether c may still be written by a compressor, which removes its input last.
func (l *listing) isUnfinished(c *candidate) bool {
	input := strings.TrimSuffix(c.name, filepath.Ext(c.name))
	return unpacker(c.name) != nil && l.named[input] && l.now.Sub(c.since) < rotationWindow
}

// bind makes c the holder of st. changed means that it may have unread text.
func (s *Source) bind(l *listing, st *stream, c *candidate, changed bool) {
	before := st.position
	if c.id != st.File || unpacker(c.name) == nil != (unpacker(st.Name) == nil) {
		s.close(st)
	}
	if c.path != "" && (c.family() != st.Real || // it is followed under another name, or by another input
		c.name == st.Real && c.path != st.Path && s.inputOf(c.path) != st.input) {
		st.Real = c.family()
		s.setPath(st, c.path)
	}
	switch grown := c.size != st.Size && c.size > st.Offset; {
	case st.State == ignored:
	case c.path != "" && (c.name == st.Real || c.path == st.Path) && unpacker(c.name) == nil:
		st.State = following
	case st.State != finished || grown && unpacker(c.name) == nil:
		if st.State = draining; before.State == following { // its writer has time to reopen
			st.grew = l.now
		}
	}
	st.Name, st.File, st.holder, st.seen, st.absent, c.stream = c.name, c.id, c, true, time.Time{}, st
	if st.Head.Len == 0 && changed && c.size > 0 && l.sample(c, false) {
		if st.Head = headOf(c.start); st.Offset == 0 && (!l.isFirst(st.Path) || before.File == c.id) {
			st.Arrived = l.now.UnixNano()
		}
	}
	if unpacker(c.name) != nil && (changed || st.Packed.Len == 0) {
		st.Packed = l.packedEnd(c, c.size)
	}
	if st.Head.Len == 0 && changed {
		st.Created = created(c.name)
	}
	if changed && !st.proven() && st.State <= draining && c.size > st.Offset && unpacker(c.name) == nil {
		l.inspect(c, st.glimpse)
	}
	if st.position != before {
		s.dirty[st] = true
	}
	if c.start = nil; changed {
		if st.Size = c.size; st.State <= draining {
			s.active[st] = true
		}
	}
}

// admit decides about a file that continues no stream. If a stream moves to it, admit returns the
// file that the stream has left.
func (s *Source) admit(l *listing, c *candidate, families map[string][]*stream) (freed *candidate) {
	rotated := c.origin.name != ""
	if c.path == "" && (!rotated || c.size == 0) || l.isUnfinished(c) || rotated && !l.sample(c, false) {
		return nil
	}
	if c.size == 0 && l.named[c.origin.name] { // it may become a copy of that file
		return nil
	}
	family, sameStart := families[c.origin.name], false
	if c.path != "" && l.isFirst(c.path) && !s.upgrading { // all its relatives are new too
		family = nil
	}
	for _, st := range family {
		empty := c.size == 0 || rotated && len(c.start) == 0 // a compressed file has a size even then
		if st.Head.Len == 0 || !st.Head.starts(c.start) && c.size >= int64(st.Head.Len) || empty {
			continue
		}
		if sameStart = sameStart || st.Head.starts(c.start); !l.sample(c, true) {
			return nil
		}
		switch held := st.holder != nil || st.open != nil; {
		case held && s.startsWith(l, st, c):
			// A copy waits for the truncation. If it matches a path itself, it does not wait for ever.
			if c.copyOf = st; c.path == "" || unpacker(c.name) != nil || l.now.Sub(c.since) < s.set.linePause {
				return nil
			}
		case st.holder != nil && st.State == following && st.Offset > 0 && l.holds(c, st):
			freed, st.holder.stream = st.holder, nil // it was truncated, and has the same heading again
			s.bind(l, st, c, true)
			return freed
		case !held && c.length < st.Offset && (c.copyOf == st ||
			st.State == following && st.Head.starts(c.start) && c.modified <= st.Modified && !l.hasHeading(st, family)):
			s.lose(st, false) // the source has read past the copy; it may have seen even more
			st.State, st.Offset, st.Tail, st.Size, st.GlimpseEnd = finished, c.length, c.tail, c.size, 0
			s.bind(l, st, c, false)
			return nil
		}
	}
	st := &stream{position: position{Real: c.family(), Size: c.size}}
	s.setPath(st, cmp.Or(c.path, l.followed[c.origin.name]))
	if from := l.followed[c.origin.name]; rotated && !c.origin.doubtful && // a rotation stays with an earlier input
		slices.Index(s.inputs, s.inputOf(from)) < slices.Index(s.inputs, st.input) {
		s.setPath(st, from)
	}
	switch o := &st.input.Options; {
	case c.path == "":
		if !l.wasFollowed(c, family, sameStart) {
			st.State = ignored
		}
	case !l.isFirst(c.path):
		st.Arrived = l.now.UnixNano()
	case s.upgrading:
	case o.StartAt == StartAtEnd || o.IgnoreOlder > 0 && l.now.UnixNano()-c.modified > int64(o.IgnoreOlder):
		if !l.inspect(c, func(text *content) (bool, error) { return true, s.skipToEnd(st, text) }) {
			return nil
		}
	}
	if st.State == ignored && unpacker(c.name) == nil {
		if !l.sample(c, true) {
			return nil
		}
		st.Offset, st.Tail = c.length, c.tail
	}
	s.track(st)
	st.ID, st.Born = rand.Text()[:16], l.now.UnixNano()+int64(st.age)
	families[st.Real] = append(families[st.Real], st)
	s.bind(l, st, c, true)
	return nil
}

// hasHeading reports whether the first line of st says nothing about it, because another stream of its
// family has the same, or the file that has taken its name.
func (l *listing) hasHeading(st *stream, family []*stream) bool {
	for _, c := range l.files {
		if c.name == st.Real && l.sample(c, false) && st.Head.starts(c.start) {
			return true
		}
	}
	return slices.ContainsFunc(family, func(other *stream) bool { return other != st && other.Head == st.Head })
}

// startsWith reports whether the file of st begins with all of c.
func (s *Source) startsWith(l *listing, st *stream, c *candidate) bool {
	if st.open != nil && st.open.unpack == nil {
		ok, _ := c.isStartOf(st.open) // the next read reports an error
		return ok
	}
	return c.copyOf == st || st.holder != nil && (l.inspect(st.holder, c.isStartOf) || l.unsure[st.holder])
}

// wasFollowed reports whether c, which has a rotated name and unknown text, was written under the
// followed name between two scans. That needs a sign that the name has changed hands.
func (l *listing) wasFollowed(c *candidate, family []*stream, sameStart bool) bool {
	if c.origin.doubtful && !slices.ContainsFunc(family, func(st *stream) bool {
		return st.State != ignored && st.holder != nil && st.holder.origin.doubtful
	}) {
		return false
	}
	if l.isFirst(l.followed[c.origin.name]) {
		return c.modified >= l.source.began.UnixNano()
	}
	return sameStart || !slices.ContainsFunc(family, func(st *stream) bool {
		return st.State == following && st.holder != nil && st.Head.Len > 0 &&
			min(c.modified, l.now.UnixNano())-st.Arrived > int64(rotationWindow)
	})
}

// isFirst reports whether path was never followed, and is only matched by patterns that were never scanned.
func (l *listing) isFirst(path string) bool {
	return !l.source.resumed[path] &&
		!slices.ContainsFunc(l.source.scanned, func(e selection) bool { return e.has(path) })
}

// settle ends a scan: it deals with the streams that no file holds, and saves what has changed.
func (s *Source) settle(l *listing) {
	if s.files == nil { // this run's first scan
		s.forgetDormant()
	}
	s.files, s.byName, s.undecided = l.files, make(map[string]*stream, len(s.streams)), len(l.unsure) > len(l.failed)
	s.streams = slices.DeleteFunc(s.streams, func(st *stream) bool {
		if st.holder == nil {
			return s.isOver(l, st)
		}
		s.byName[st.Name] = st
		if st.State == draining && !s.active[st] && l.now.Sub(st.grew) >= s.set.closeAfter {
			s.finish(st)
		}
		return false
	})
	// A pattern's first scan must see all its directories.
	s.scanned = slices.DeleteFunc(slices.Collect(maps.Keys(l.incomplete)), func(e selection) bool {
		return l.incomplete[e] &&
			!slices.ContainsFunc(s.scanned, func(old selection) bool { return old.pattern == e.pattern })
	})
	for _, path := range slices.Sorted(maps.Keys(l.failed)) {
		s.failed(l.failed[path])
		l.problems = append(l.problems, l.failed[path].Error())
	}
	s.setProblems(l.problems)
	s.watch(l)
	s.save()
}

// isOver reports whether to forget st, which no file holds. A scan can miss a file that is being
// renamed, so it waits for a later one.
func (s *Source) isOver(l *listing, st *stream) bool {
	if st.absent.IsZero() || l.hides(filepath.Dir(st.Name)) || l.hides(filepath.Dir(st.Real)) {
		st.absent = l.now
	}
	if st.open != nil { // it is read for as long as it grows
		st.State, s.active[st] = draining, true
		return false
	}
	delete(s.active, st)
	wait := s.set.lostAfter
	switch {
	case st.State == missing:
		wait = time.Hour
	case !st.seen && len(l.entries[filepath.Dir(st.Real)]) == 0: // its file system may be mounted late
		wait *= 5
	}
	if waited := l.now.Sub(st.absent); waited < wait {
		s.undecided = s.undecided || st.State != missing && !l.hides(filepath.Dir(st.Real))
		return false
	}
	s.lose(st, true)
	if s.dirty[st] = true; !st.seen && st.State <= draining {
		st.State = missing
		return false
	}
	s.forgotten[st] = true
	return true
}
