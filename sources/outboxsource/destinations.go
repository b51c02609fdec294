package outboxsource

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-agent/weir/wab/vfs"
)

// destinations is what the lease table says about the weirs that may relay a table; see docs/spec/format.md.
type destinations struct {
	Done string `json:"done"`
	// Sinks has an element for each sink, because several customers can share one URL.
	Sinks []string `json:"sinks"`
	// Retired has those whose removal an operator has confirmed. A weir that still has one does not add it again.
	Retired []string `json:"retired,omitempty"`
}

// ascii escapes what the encoding of a database may lack.
func ascii(text string) string {
	quoted := strconv.QuoteToASCII(text)
	return quoted[1 : len(quoted)-1]
}

func destinationsOf(done string, sinks []Sink) destinations {
	d := destinations{Done: ascii(done), Sinks: []string{}}
	for _, s := range sinks {
		if !s.Discards {
			d.Sinks = append(d.Sinks, ascii(s.Destination))
		}
	}
	slices.Sort(d.Sinks)
	return d
}

func (d destinations) String() string {
	text, _ := json.Marshal(d) // it has only strings
	return string(text)
}

// without returns a after each element of b has removed one that is equal.
func without(a, b []string) []string {
	a = slices.Clone(a)
	for _, element := range b {
		if i := slices.Index(a, element); i >= 0 {
			a = slices.Delete(a, i, i+1)
		}
	}
	return a
}

// verdict is how a weir stands to the destinations in the lease table.
type verdict struct {
	// difference says what the weir lacks. If it is empty, the weir may take the lease.
	difference string
	// next is what the lease table is to say once the weir has the lease, or else once an operator has confirmed that.
	next string
	// matches is set if the weir has all those destinations, so that its data directory may record them.
	matches bool
}

// judge compares the destinations of a weir with the stored ones, which are empty if the table has none yet. isRecorded
// says that this weir has matched the stored ones before, so that its own configuration has changed.
func (d destinations) judge(stored string, isRecorded bool) verdict {
	if stored == "" {
		return verdict{next: d.String()}
	}
	var theirs destinations
	if json.Unmarshal([]byte(stored), &theirs) != nil {
		return verdict{difference: "its destinations in the lease table are unreadable", next: d.String()}
	}
	lacked := without(theirs.Sinks, d.Sinks)
	if len(lacked) == 0 && theirs.Done == d.Done {
		if added := without(without(d.Sinks, theirs.Sinks), theirs.Retired); len(added) == 0 {
			return verdict{next: stored, matches: true}
		}
		return verdict{next: d.String(), matches: true}
	}
	if isRecorded {
		return verdict{next: d.String()}
	}
	var differences []string
	if len(lacked) > 0 {
		differences = append(differences, "its rows go to "+strings.Join(lacked, " and ")+", which this weir lacks")
	}
	if theirs.Done != d.Done {
		differences = append(differences, fmt.Sprintf(`it has done = "%s", and this weir "%s"`, theirs.Done, d.Done))
	}
	d.Retired = lacked
	return verdict{difference: strings.Join(differences, "; "), next: d.String()}
}

// recorded is the data directory's record of the destinations that a source has last matched. It is an empty file, whose
// name has the digests of both.
type recorded struct {
	data   vfs.FS
	source string
}

func shortDigest(text string) string {
	sum := sha256.Sum256([]byte(text))
	return fmt.Sprintf("%x", sum[:12])
}

func (r recorded) prefix() string { return "source-outbox-" + shortDigest(r.source) + "-" }

func (r recorded) has(stored string) (bool, error) {
	entries, err := r.data.ReadDir(".")
	return slices.ContainsFunc(entries, func(e vfs.Entry) bool { return e.Name == r.prefix()+shortDigest(stored) }), err
}

func (r recorded) set(stored string) error {
	name := r.prefix() + shortDigest(stored)
	f, err := r.data.Create(name)
	if err == nil {
		err = f.Close()
	}
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	entries, err := r.data.ReadDir(".")
	for _, e := range entries {
		if strings.HasPrefix(e.Name, r.prefix()) && e.Name != name {
			err = errors.Join(err, r.data.Remove(e.Name))
		}
	}
	return errors.Join(err, r.data.SyncDir("."))
}
