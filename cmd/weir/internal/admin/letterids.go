package admin

import (
	"cmp"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/internal/format/opening"
	"github.com/weir-agent/weir/wab/record"
)

// A letter has the id of its place in this weir's log. An outbox row, an adopted record and a forwarded record also
// have an id of their own, which sinks and weir where show. This file finds letters by that id.

// leastIDDigits is the length of the shortest prefix, as for deadletter.Store.Find.
const leastIDDigits = 4

// OwnIDs has the letters whose records' own ids begin with some prefixes.
type OwnIDs map[string][]ownLetter

type ownLetter struct {
	own    record.ID
	store  int
	letter record.ID
}

func digitsOf(text string) string { return strings.ToLower(strings.TrimPrefix(text, "sha256:")) }

// FindOwnIDs reads the stores once, and looks for the texts that can be the prefix of an id. opener may be nil.
func FindOwnIDs(stores []LetterStore, opener *opening.Opener, texts ...string) OwnIDs {
	found := OwnIDs{}
	lengths := map[int]bool{}
	for _, text := range texts {
		digits := digitsOf(text)
		hasLength := len(digits) >= leastIDDigits && len(digits) <= hex.EncodedLen(len(record.ID{}))
		if hasLength && strings.Trim(digits, "0123456789abcdef") == "" {
			found[digits] = nil
			lengths[len(digits)] = true
		}
	}
	if opener == nil || len(found) == 0 {
		return found
	}
	for i, s := range stores {
		for letter, err := range s.List() {
			restored := letter.Record
			if err == nil {
				_, err = opener.Identify(&restored)
			}
			if err != nil || restored.ID == letter.ID {
				continue // it has no other id that anyone could know
			}
			digits := hex.EncodeToString(restored.ID[:])
			for length := range lengths {
				if letters, isWanted := found[digits[:length]]; isWanted {
					found[digits[:length]] = append(letters, ownLetter{own: restored.ID, store: i, letter: letter.ID})
				}
			}
		}
	}
	return found
}

// AddTo appends the letters of the record with that prefix in the store i to ids[i], and reports whether there are any.
// A record has several if it has arrived twice, or has failed at several sinks.
func (o OwnIDs) AddTo(ids [][]record.ID, text string) (isFound bool, err error) {
	letters := o[digitsOf(text)]
	if slices.ContainsFunc(letters, func(l ownLetter) bool { return l.own != letters[0].own }) {
		return false, fmt.Errorf("several ids begin with %s: give more digits", text)
	}
	for _, l := range letters {
		if !slices.Contains(ids[l.store], l.letter) {
			ids[l.store] = append(ids[l.store], l.letter)
		}
	}
	return len(letters) > 0, nil
}

// findOwnIDsIn is like findIn for the records' own ids. It returns the texts that remain unknown.
func findOwnIDsIn(stores []LetterStore, opener *opening.Opener, unknown []unknownID, ids [][]record.ID,
) (left []unknownID) {
	var texts []string
	for _, u := range unknown {
		if errors.Is(u.err, deadletter.ErrNotFound) { // an ambiguous prefix stays an error
			texts = append(texts, u.text)
		}
	}
	found := FindOwnIDs(stores, opener, texts...)
	for _, u := range unknown {
		isFound, err := found.AddTo(ids, u.text)
		if !isFound {
			left = append(left, unknownID{u.text, cmp.Or(err, u.err)})
		}
	}
	return left
}
