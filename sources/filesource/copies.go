package filesource

import "time"

const (
	// copyWait is how long a complete copy waits for the truncation of its original. A rotator syncs the copy
	// first, so the wait grows by a second for each copySyncBytes.
	copyWait      = 5 * time.Second
	copySyncBytes = 4 << 20
)

// original is the file that a rotation may be a copy of, because it starts with the rotation's text.
type original struct {
	file    *candidate
	removed *sighting // instead of file, the stream of one that is only still open
	recent  bool      // a rotator may be about to truncate it
	// unchanged means that every byte was compared, and that it cannot have been written again since.
	unchanged bool
}

func (o original) exists() bool { return o.file != nil || o.removed != nil }

// findOriginals returns the original of each rotation that is not in owned, if it has one.
func (l *listing) findOriginals(owned map[*candidate]bool) map[*candidate]original {
	originals := map[*candidate]original{}
	for _, c := range l.files {
		isNewRotation := c.origin.name != "" && !owned[c]
		if isNewRotation && c.size > 0 && !l.isBeingCompressed(c) {
			originals[c] = l.originalOf(c)
		}
	}
	return originals
}

func (l *listing) originalOf(c *candidate) original {
	from := l.named[c.origin.name]
	if input := l.named[plainName(c.name)]; c.packed() && input != nil {
		from = input
	}
	if from == nil || from.birth > c.birth || !l.sample(c) {
		return original{}
	}
	l.copied[from] = true
	if !l.sample(from) {
		l.unsure[c] = true
		return original{}
	}
	sameHeading := len(c.start) > 0 && headOf(c.start).starts(from.start)
	if !sameHeading || !l.inspect(c, c.measure) {
		return original{}
	}
	wait := copyWait + time.Duration(c.size/copySyncBytes)*time.Second
	o := original{file: from, recent: l.now.Sub(c.since) < wait && l.isNewestRotation(c)}
	o.unchanged = !o.recent && isUnchangedSince(from, c)
	isCopy := false
	readable := l.inspect(from, func(text *content) (err error) {
		isCopy, err = text.has(c.length, c.tail)
		if isCopy && o.unchanged {
			isCopy = l.isStartOf(c, text)
		}
		return err
	})
	if !readable {
		l.unsure[c] = true
	}
	if !isCopy {
		return original{}
	}
	return o
}

// isUnchangedSince reports whether from was last written before c was copied from it.
func isUnchangedSince(from, c *candidate) bool {
	if c.packed() && plainName(c.name) != from.name { // it may have been compressed long after a rotation
		return false
	}
	keptItsTime := c.modified == from.modified && (c.packed() || c.birth > c.modified)
	return from.modified < c.modified || keptItsTime
}

// isNewestRotation reports whether no rotation of c's family was written later. A rotator is done with the others.
func (l *listing) isNewestRotation(c *candidate) bool {
	if l.newest == nil {
		l.newest = map[string]int64{}
		for _, other := range l.files {
			l.newest[other.origin.name] = max(l.newest[other.origin.name], other.modified)
		}
	}
	return c.modified >= l.newest[c.origin.name]
}

// isCutFrom reports whether c was compressed from the removed file of s, to which its writer has added since.
func (l *listing) isCutFrom(s *sighting, c *candidate) bool {
	known := &s.known
	if s.handle != removed || !c.packed() || known.packed() || c.modified > known.Modified {
		return false
	}
	return inRotationOrder(known.Real, known.Name, c.name) && l.isStartOf(c, s.stream.open)
}

// isStartOf reports whether text begins with every byte of c, which is measured.
func (l *listing) isStartOf(c *candidate, text *content) bool {
	if c.provenStartOf == text.Name() { // it may wait through many scans while the log is full
		return true
	}
	l.inspect(c, func(own *content) error {
		want, err := own.digest(0, c.length)
		if err != nil {
			return err
		}
		got, err := text.digest(0, c.length)
		if got == want {
			c.provenStartOf = text.Name()
		}
		return err
	})
	return c.provenStartOf == text.Name()
}
