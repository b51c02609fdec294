package filesource

import (
	"cmp"
	"slices"
	"time"
)

// plan is what a scan has decided.
type plan struct {
	places     []placement // one for each stream
	admissions []admission // one for each other file, oldest first
}

// placement says which file holds a stream.
type placement struct {
	*sighting
	file *candidate // nil if none does
	cut  bool       // file lacks the end of the text that was seen
	// rival is a file that has all the stream's text, but may be another file with equal text.
	rival *candidate
}

// fate is what becomes of a file that holds no stream.
type fate uint8

const (
	undecided   fate = iota // a later scan decides
	readAll                 // it starts a stream
	readAgain               // the same, although its text may be stored already
	readFromEnd             // it starts a stream, whose present text the options leave out
	readAlready             // it is proven to be a copy of stored text
	neverRead               // it starts an ignored stream
)

type admission struct {
	file *candidate
	fate fate
}

// decide matches streams to files. It reads no file and changes nothing.
//
// A stream takes one file, and a file holds one stream. So if files with equal text are mixed up, each line
// is still stored as often as it was written. Lines are skipped only if a stream whose file was destroyed
// takes another, which is why equal text alone never suffices.
//
// Each row is tried for all streams before the next. Beyond the first, the longest text chooses first.
//
//	row          a stream takes a file that has     and
//	ownFile      all its text                       its inode and birth time
//	sameStamp    all its text                       its modification time, or its name with a date
//	onlyHeir     all its text                       is the only such rotation that can come from its file
//	savedAgain   all its text                       its followed name, while no rotation has that text
//	setAside     all its text, of 1 KiB or more     a name like app.log.old, while its own file lacks that text
//	earlierCopy  the start of its text              is a rotation made while its own file was still written
//	lostItsEnd   its stored text, of 1 KiB or more  its inode and birth time
//
// fateOf decides about the files that are left.
func decide(f *facts) plan {
	m := matching{facts: f, holder: make(map[*candidate]*sighting, len(f.streams)), inDoubt: map[*candidate]bool{}}
	result := plan{places: make([]placement, len(f.streams))}
	var seeking, blank []*placement
	for i := range f.streams {
		p := &result.places[i]
		p.sighting = &f.streams[i]
		m.take(p, m.ownFile(p.sighting))
		switch {
		case p.file != nil:
		case p.known.blank():
			blank = append(blank, p)
		default:
			seeking = append(seeking, p)
		}
	}
	m.seek(seeking)
	for i := range result.places {
		m.noteDoubts(&result.places[i])
	}
	m.seek(blank) // every file has their text, so they choose last
	for _, c := range f.unknown {
		if m.holder[c] == nil {
			result.admissions = append(result.admissions, admission{c, m.fateOf(c)})
		}
	}
	return result
}

// matching is the state of one call of decide.
type matching struct {
	*facts
	holder  map[*candidate]*sighting
	inDoubt map[*candidate]bool
}

// seek tries the rows after the first.
func (m *matching) seek(places []*placement) {
	slices.SortStableFunc(places, func(a, b *placement) int { return cmp.Compare(b.known.seenEnd(), a.known.seenEnd()) })
	for _, row := range []struct {
		find func(*sighting) *candidate
		cut  bool
	}{
		{find: m.sameStamp},
		{find: m.onlyHeir},
		{find: m.savedAgain},
		{find: m.setAside},
		{find: m.earlierCopy, cut: true},
		{find: m.lostItsEnd, cut: true},
	} {
		for _, p := range places {
			if p.file == nil {
				m.take(p, row.find(p.sighting))
				p.cut = row.cut
			}
		}
	}
}

// take gives c to p, unless c is nil or taken.
func (m *matching) take(p *placement, c *candidate) {
	if c != nil && m.holder[c] == nil {
		p.file = c
		m.holder[c] = p.sighting
	}
}

// hasMoved reports whether s has taken an unknown file.
func (m *matching) hasMoved(s *sighting) bool {
	return slices.ContainsFunc(s.others, func(other comparison) bool { return m.holder[other.file] == s })
}

// withText returns the free files that have all the text of s and pass a test, oldest first.
func (m *matching) withText(s *sighting, test func(*candidate) bool) []*candidate {
	return slices.DeleteFunc(s.filesWithText(), func(c *candidate) bool {
		return m.holder[c] != nil || m.inDoubt[c] || !test(c)
	})
}

// only returns the file that s moves to, if there is exactly one and its own file is not simply elsewhere.
func only(s *sighting, files []*candidate) *candidate {
	if len(files) != 1 || s.handle == elsewhere {
		return nil
	}
	return files[0]
}

func (m *matching) ownFile(s *sighting) *candidate {
	if s.keepsOwn() {
		return s.own
	}
	return nil
}

func (m *matching) sameStamp(s *sighting) *candidate {
	return only(s, m.withText(s, func(c *candidate) bool {
		if m.isCopyOfSuccessor(s, c) {
			return false
		}
		return c.modified == s.known.Modified || sameDate(s.known.Real, s.known.Name, c.name)
	}))
}

func (m *matching) onlyHeir(s *sighting) *candidate {
	heir := only(s, m.heirs(s))
	if heir == nil || s.known.Name == s.known.Real {
		return heir
	}
	// A rotation keeps its stamp as a rule. Without that, any sign of another file with equal text counts.
	unpacked := s.known.packed() && !heir.packed()
	if unpacked || len(s.filesWithText()) > 1 || m.isContested(s, heir) {
		return nil
	}
	return heir
}

// isContested reports whether heir has the text of another stream too, or is newer than the successor of s.
func (m *matching) isContested(s *sighting, heir *candidate) bool {
	for _, relative := range m.families[s.known.Real] {
		if relative == s || relative.known.blank() {
			continue
		}
		isSuccessor := relative.known.Name == relative.known.Real
		moreThanHeading := relative.known.seenEnd() > int64(relative.known.Head.Len)
		files := relative.filesWithText()
		if slices.Contains(files, heir) && moreThanHeading {
			return true
		}
		isOlder := func(c *candidate) bool { return !inRotationOrder(s.known.Real, c.name, heir.name) }
		if isSuccessor && slices.ContainsFunc(files, isOlder) {
			return true
		}
	}
	return false
}

func (m *matching) savedAgain(s *sighting) *candidate {
	if s.known.blank() || len(m.heirs(s)) > 0 {
		return nil
	}
	return only(s, m.withText(s, func(c *candidate) bool { return c.name == s.known.Name && c.ownName }))
}

func (m *matching) setAside(s *sighting) *candidate {
	if !s.known.pastHeading() {
		return nil
	}
	return only(s, m.withText(s, (*candidate).isStranger))
}

// earlierCopy finds the copy that copytruncate or a compressor made while the writer went on. Where the source
// has read past the end of the copy, no hash covers that. But a later file cannot be older than the stream's
// last write, and an earlier one cannot be newer than the stream.
func (m *matching) earlierCopy(s *sighting) *candidate {
	if s.handle != closed || len(m.heirs(s)) > 0 {
		return nil
	}
	var copies []*candidate
	for _, other := range s.others {
		c := other.file
		startsAlike := other.likeness == hasStored || other.likeness == endsEarlier && c.modified >= s.known.Born
		madeEarlier := c.length < s.known.seenEnd() && c.modified <= s.known.Modified
		if startsAlike && madeEarlier && m.canComeFrom(s, c) && m.holder[c] == nil {
			copies = append(copies, c)
		}
	}
	return only(s, copies)
}

func (m *matching) lostItsEnd(s *sighting) *candidate {
	if s.ownText == hasStored && s.known.pastHeading() && len(m.heirs(s)) == 0 {
		return s.own
	}
	return nil
}

// heirs returns the free rotations that have all the text of s, and can come from its file.
func (m *matching) heirs(s *sighting) []*candidate {
	return m.withText(s, func(c *candidate) bool { return m.canComeFrom(s, c) && !m.isCopyOfSuccessor(s, c) })
}

// canComeFrom reports whether a rotation or a restore can have made c of the file of s. Rotators keep their
// files in order, so the oldest one, which they have just removed, cannot have become the newest.
func (m *matching) canComeFrom(s *sighting, c *candidate) bool {
	known := &s.known
	switch {
	case c.origin.name == "":
		return false
	case known.packed() && !c.packed(): // only its first line may be known
		return known.pastHeading() && plainName(known.Name) == c.name
	case known.Name == known.Real:
		return known.State == following || known.State == missing
	case !inRotationOrder(known.Real, known.Name, c.name):
		return false
	case c.packed() && !known.packed(): // not every compressor keeps the modification time
		return true
	}
	return !slices.ContainsFunc(m.families[known.Real], func(other *sighting) bool {
		if !other.keepsOwn() || other.own.origin.name == "" {
			return false
		}
		return known.Modified < other.own.modified && other.own.modified < c.modified
	})
}

// isCopyOfSuccessor reports whether the file of s was saved again, and c is being copied from the new one.
// An empty file was not copied at all.
func (m *matching) isCopyOfSuccessor(s *sighting, c *candidate) bool {
	original := m.about[c].copyOf.file
	if original != nil && s.known.blank() {
		return true
	}
	if original == nil || c.packed() || s.truncated() {
		return false
	}
	return original.name == s.known.Name
}

// noteDoubts marks the files that are read from their start although they may hold stored text of p.
func (m *matching) noteDoubts(p *placement) {
	isPlaced := p.file != nil && !p.file.isStranger()
	if isPlaced || p.known.blank() || p.known.State == ignored {
		return
	}
	var shorter *candidate
	for _, other := range p.others {
		c := other.file
		switch {
		case m.holder[c] != nil:
		case other.likeness == hasAll && (c.name == p.known.Name || m.canComeFrom(p.sighting, c)):
			p.rival = cmp.Or(p.rival, c)
		case other.likeness > unreadable && p.truncated() && p.known.Offset > 0 && m.canComeFrom(p.sighting, c):
			shorter = cmp.Or(shorter, c)
		}
	}
	m.inDoubt[cmp.Or(p.rival, shorter)] = true
}

// fateOf decides about a file that holds no stream. The first case that fits applies.
func (m *matching) fateOf(c *candidate) fate {
	about := m.about[c]
	switch {
	case c.isStranger(), about.unready:
		return undecided
	case about.leftOut:
		return readFromEnd
	case about.first && c.path != "":
		return readAll
	case c.path == "" && !m.inDoubt[c] && !m.wasFollowed(c):
		return neverRead
	case about.copyOf.exists():
		return m.fateOfCopy(c)
	case m.inDoubt[c]:
		return readAgain
	}
	return readAll
}

// fateOfCopy decides about a rotation whose text is the start of another file. It is a backup, or a copy whose
// original is about to be truncated, or that has happened and the same text was written again.
func (m *matching) fateOfCopy(c *candidate) fate {
	about := m.about[c]
	original := cmp.Or(about.copyOf.removed, m.holder[about.copyOf.file])
	askedFor := c.path != "" && !c.packed()
	proven := about.copyOf.unchanged && original != nil && !m.hasMoved(original) && !askedFor
	switch {
	case about.copyOf.recent:
		return undecided
	case proven && original.known.State == ignored, about.excluded:
		return neverRead
	case proven && original.known.Offset >= c.length:
		return readAlready
	case proven:
		return undecided
	}
	return readAgain
}

// rotationWindow is how long after a rotation an unknown file with a rotated name counts as its result.
const rotationWindow = time.Minute

// wasFollowed reports whether c, which only has a rotated name, may have been written under the followed one.
func (m *matching) wasFollowed(c *candidate) bool {
	var sameNaming, sameHeading, nameIsKept bool
	for _, relative := range m.files[c.family()] {
		s := m.holder[relative]
		if s == nil {
			continue
		}
		if s.known.State != ignored && relative.origin.doubtful {
			sameNaming = true
		}
		if s.known.Head.Len == 0 {
			continue
		}
		if s.known.Head.starts(c.start) || m.about[c].copyOf.file == relative {
			sameHeading = true
		}
		if relative.name == c.family() {
			nameIsKept = min(c.modified, m.now.UnixNano())-s.known.Arrived > int64(rotationWindow)
		}
	}
	switch {
	case c.origin.doubtful && !sameNaming:
		return false
	case m.about[c].first:
		return c.modified >= m.began.UnixNano()
	}
	return sameHeading || !nameIsKept
}
