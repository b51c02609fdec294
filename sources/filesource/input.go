package filesource

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/weir-agent/weir/internal/format/lines"
	"github.com/weir-agent/weir/sources"
)

// Input is a set of paths with its own way to read them, and its own log.
type Input struct {
	Name    string
	Options Options
	Log     sources.Log
}

// input is an Input whose options are complete.
type input struct {
	Input
	start    *regexp.Regexp // nil: each line is a record
	encoding lines.Encoding
	stats    InputStats // guarded by Source.mu
}

func newInput(from Input) (*input, error) {
	in := &input{Input: from, stats: InputStats{Name: from.Name}}
	if err := in.Options.complete(); err != nil {
		return nil, err
	}
	in.encoding, _ = lines.Lookup(in.Options.Encoding) // validated by complete
	if in.Options.RecordStart != "" {
		in.start = regexp.MustCompile(in.Options.RecordStart)
	}
	return in, nil
}

// Covers reports whether o takes every file that a pattern can match. If in doubt, it reports false.
func (o *Options) Covers(pattern string) bool {
	pattern = filepath.Clean(pattern)
	return slices.ContainsFunc(o.Paths, func(own string) bool {
		if o.PlainPatterns {
			own = plainPattern(own)
		}
		if own = filepath.Clean(own); strings.ContainsAny(pattern, `*?[{\`) {
			return own == pattern && len(o.Exclude) == 0
		}
		return matches([]string{own}, pattern) && !excludes(o.Exclude, pattern)
	})
}

func (in *input) takes(path string) bool {
	return matches(in.Options.Paths, path) && !excludes(in.Options.Exclude, path)
}

// firstTaker returns the first of the inputs that takes path, or nil.
func firstTaker(inputs []*input, path string) *input {
	for _, in := range inputs {
		if in.takes(path) {
			return in
		}
	}
	return nil
}

// inputOf returns the input of a followed path.
func (s *Source) inputOf(path string) *input {
	return cmp.Or(firstTaker(s.inputs, path), s.inputs[len(s.inputs)-1])
}

// setPath changes the path that st is followed under.
func (s *Source) setPath(st *stream, path string) { st.Path, st.input = path, s.inputOf(path) }

// selection is one pattern of an input, with that input's Exclude joined by NUL.
type selection struct{ pattern, exclude string }

// maxExcludeBytes keeps a selection within the log's limit for a value. Without its exclusions it covers more,
// so a path that is new is at worst read from its beginning.
const maxExcludeBytes = 4 << 10

func (in *input) selection(pattern string) selection {
	if exclude := strings.Join(in.Options.Exclude, "\x00"); len(exclude) <= maxExcludeBytes {
		return selection{pattern, exclude}
	}
	return selection{pattern: pattern}
}

func (e selection) has(path string) bool {
	return matches([]string{e.pattern}, path) && !excludes(strings.Split(e.exclude, "\x00"), path)
}

// wakeDormant resumes the dormant streams whose files are followed again.
func (s *Source) wakeDormant(l *listing) {
	for _, st := range s.wake(l.followedAs) {
		s.resumed[st.Path] = true
	}
	s.wake(l.movedTo)
}

// followedAs returns the link or pattern by which the name of a dormant stream is still followed, or "".
func (l *listing) followedAs(st *stream) string {
	if st.State == following && slices.Contains(origins(st.Name), origin{st.Real, true}) { // a file of its own
		return ""
	}
	return l.followed[st.Real]
}

// movedTo returns the followed path that the file of a dormant stream has, or "".
func (l *listing) movedTo(st *stream) string {
	c := l.files[st.File]
	if c == nil || c.path == "" || l.ownFile(st) == nil || l.compare(&st.position, c, false) != hasAll {
		return ""
	}
	return c.path
}

// wake moves the dormant streams for which path returns one to those that are read, and returns them.
func (s *Source) wake(path func(*stream) string) (woken []*stream) {
	s.dormant = slices.DeleteFunc(s.dormant, func(st *stream) bool {
		to := path(st)
		if to != "" {
			s.setPath(st, to)
			s.streams, s.dirty[st], woken = append(s.streams, st), true, append(woken, st)
		}
		return to != ""
	})
	return woken
}

// forgetDormant forgets the dormant streams whose names are gone.
func (s *Source) forgetDormant() {
	gone := func(name string) bool {
		_, err := os.Lstat(name)
		return errors.Is(err, fs.ErrNotExist)
	}
	s.dormant = slices.DeleteFunc(s.dormant, func(st *stream) bool {
		if gone(st.Name) && gone(st.Real) {
			s.forgotten[st] = true
		}
		return s.forgotten[st]
	})
}
