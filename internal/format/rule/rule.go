// Package rule decides by a record's fields whether a sink wants it. docs/reference/fields.md, "Rules", specifies the
// notation.
package rule

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/weir-agent/weir/internal/format/field"
	"github.com/weir-agent/weir/wab/record"
)

// Rule is fields, = and a pattern in which * stands for any text.
type Rule struct {
	Text   string // as it was written
	Left   string // the part before the =
	Fields field.Template
	parts  []string // of the pattern, around its stars
}

// Parse parses a rule. It ignores the spaces around the rule and its =.
func Parse(text string) (Rule, error) {
	left, pattern, found := cutOutsideBraces(text)
	left, pattern = strings.TrimSpace(left), strings.TrimSpace(pattern)
	switch {
	case found && strings.HasSuffix(left, "!"):
		return Rule{}, fmt.Errorf("%q has !=: write it with =, and move it between only and except", text)
	case !found || !strings.HasSuffix(left, "}") || strings.HasPrefix(pattern, "=") || strings.HasPrefix(pattern, "~"):
		return Rule{}, fmt.Errorf("%q is not a rule: write a field, = and a pattern, like {.type}=order.*", text)
	}
	fields, err := field.Parse(left)
	if err != nil {
		return Rule{}, err
	}
	if fields.Names("id", "shard", "appended", "time", "date") {
		return Rule{}, fmt.Errorf("%q %w", text, errNotOfContent)
	}
	return Rule{Text: text, Left: left, Fields: fields, parts: strings.Split(pattern, "*")}, nil
}

// A source may store a record again, and each copy must get the same verdict.
var errNotOfContent = errors.New("depends on when or where weir stores a record: write a dot for a field of the " +
	"record's JSON, as in {.id} or {.date}")

// cutOutsideBraces cuts at the first = that is not part of a field.
func cutOutsideBraces(text string) (before, after string, found bool) {
	isInField := false
	for i, c := range text {
		switch {
		case c == '{' || c == '}':
			isInField = c == '{'
		case c == '=' && !isInField:
			return text[:i], text[i+1:], true
		}
	}
	return text, "", false
}

func (r *Rule) matches(opened *field.Record) bool {
	text, ok := opened.Text(r.Fields)
	if !ok {
		return false
	}
	text, ok = strings.CutPrefix(text, r.parts[0])
	if !ok || len(r.parts) == 1 {
		return ok && text == ""
	}
	last := len(r.parts) - 1
	for _, part := range r.parts[1:last] {
		if _, text, ok = strings.Cut(text, part); !ok {
			return false
		}
	}
	return strings.HasSuffix(text, r.parts[last])
}

// Set has the rules of one sink. It is safe for concurrent use.
type Set struct {
	rules []Rule   // those of only come first
	only  int      // their number
	names []string // of their fields
	open  func(*record.Record) error

	fields *field.Reader
	judged atomic.Uint64 // records, including those that were judged again
	// lastMatch has, for each rule, the value of judged after its latest match, or 0.
	lastMatch []atomic.Uint64
}

// NewSet returns the set of the rules of only and except. open changes a copy of a stored record into the form that has
// its fields, and may return field.ErrOnlyHead.
func NewSet(only, except []Rule, open func(*record.Record) error) *Set {
	rules := slices.Concat(only, except)
	var names []string
	for _, r := range rules {
		names = append(names, r.Fields.Fields()...)
	}
	return &Set{
		rules: rules, only: len(only), names: names, open: open, fields: field.NewReader("", ""),
		lastMatch: make([]atomic.Uint64, len(rules)),
	}
}

// ID returns a hash of the rules that does not depend on their order, or 0 if there are none.
func (s *Set) ID() uint64 {
	if len(s.rules) == 0 {
		return 0
	}
	only, except := textsOf(s.rules[:s.only]), textsOf(s.rules[s.only:])
	slices.Sort(only)
	slices.Sort(except)
	sum := sha256.Sum256(fmt.Appendf(nil, "%q %q", slices.Compact(only), slices.Compact(except)))
	return binary.LittleEndian.Uint64(sum[:]) | 1
}

func textsOf(rules []Rule) (texts []string) {
	for _, r := range rules {
		texts = append(texts, r.Text)
	}
	return texts
}

// Wants reports whether the sink wants a stored record.
func (s *Set) Wants(stored *record.Record) bool {
	return s.judge(stored).isWanted
}

// IsInDoubt reports whether the sink wants a stored record only because a field of its rules cannot be read. It must make
// a dead letter of such a record.
func (s *Set) IsInDoubt(stored *record.Record) bool { return s.judge(stored).isInDoubt }

// WhyNot returns the reason for which the sink does not want a stored record, or "" if it does.
func (s *Set) WhyNot(stored *record.Record) string {
	switch v := s.judge(stored); {
	case v.isWanted:
		return ""
	case v.exception != nil:
		return "it matches " + v.exception.Text + " in except"
	}
	return "it matches no rule in only: " + strings.Join(textsOf(s.rules[:s.only]), ", ")
}

type verdict struct {
	isWanted, isInDoubt bool
	exception           *Rule // a rule of except that matches, or nil
}

// judge does not let an unknown field pass for a mismatch. So a record that cannot be opened or lacks a column that was too
// large is in doubt. So is a request whose body cannot be read, unless the rules on its head decide.
func (s *Set) judge(stored *record.Record) verdict {
	if len(s.rules) == 0 {
		return verdict{isWanted: true}
	}
	inDoubt := verdict{isWanted: true, isInDoubt: true}
	r := *stored
	err := s.open(&r)
	hasOnlyHead := errors.Is(err, field.ErrOnlyHead)
	if err != nil && !hasOnlyHead {
		return inDoubt
	}
	opened := s.fields.Open(&r, 0)
	if slices.ContainsFunc(s.names, opened.LeftOut) {
		return inDoubt
	}
	judged := s.judged.Add(1)
	isSelected := s.only == 0
	var mayBeSelected, mayBeExcepted bool
	var exception *Rule
	for i := range s.rules { // each of them, so that Unmatched is right
		if hasOnlyHead && s.rules[i].Fields.NeedsBody() {
			mayBeSelected = mayBeSelected || i < s.only
			mayBeExcepted = mayBeExcepted || i >= s.only
			continue
		}
		if !s.rules[i].matches(opened) {
			continue
		}
		s.lastMatch[i].Store(judged)
		if i < s.only {
			isSelected = true
		} else if exception == nil {
			exception = &s.rules[i]
		}
	}
	if exception != nil || !isSelected && !mayBeSelected {
		return verdict{exception: exception}
	}
	return verdict{isWanted: true, isInDoubt: !isSelected || mayBeExcepted}
}

// A rule is unmatched if none of the first records has matched it, or none of the recent ones.
const (
	firstRecords  = 100
	recentRecords = 100_000
)

// Unmatched returns the rules that no recent record has matched.
func (s *Set) Unmatched() (rules []Rule) {
	for i, r := range s.rules {
		last := s.lastMatch[i].Load()
		if since := s.judged.Load() - last; since >= recentRecords || last == 0 && since >= firstRecords {
			rules = append(rules, r)
		}
	}
	return rules
}
