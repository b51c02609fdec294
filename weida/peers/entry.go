package peers

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/weir-agent/weir/internal/format/uplink"
	"github.com/weir-agent/weir/weida"
)

// The rights. In an entry, each may be followed by a colon and the one path that it is for.
const (
	Publish = "publish"
	Consume = "consume"
	// none keeps a peer out, although the CA has certified it.
	none = "none"
)

// byCA stands in an entry for any key that the CA has certified under the entry's name.
const byCA = "ca"

// shared says in an entry that several machines use the key on purpose. It is no right, so an entry that has only
// this word keeps the default rights.
const shared = "shared"

// Help describes the entries, for the setting that lists them.
const Help = `Each entry is "NAME KEY RIGHT…", like "edge-17 sha256:… publish". KEY is a fingerprint, or ca for a ` +
	`certificate with that common name. The rights are optional. They are publish and consume, which a suffix ` +
	`like :/orders limits to one path, or the word none, which grants nothing.`

// entry is one line of the table. Without rights, the defaults of the queue or hub apply.
type entry struct {
	name     string
	rights   []string
	isShared bool
}

func (e entry) may(right, path string) bool {
	return slices.Contains(e.rights, right) || slices.Contains(e.rights, right+":"+path)
}

// entries is the parsed table. It is never changed.
type entries struct {
	byKey  map[weida.Fingerprint]entry
	byName map[string]entry // of certified keys
}

// Check returns the faults of a list of entries, joined.
func Check(lines []string) error {
	_, err := parse(lines)
	return err
}

func parse(lines []string) (entries, error) {
	all := entries{byKey: map[weida.Fingerprint]entry{}, byName: map[string]entry{}}
	var faults []error
	for i, line := range lines {
		if err := all.add(line); err != nil {
			faults = append(faults, fmt.Errorf("entry %d, %.40q: %w", i+1, line, err))
		}
	}
	return all, errors.Join(faults...)
}

func (all entries) add(line string) error {
	words, err := split(line)
	if err != nil {
		return err
	}
	if len(words) < 2 || words[0] == "" {
		return errors.New(`write a name and a key, like "edge-17 sha256:…"`)
	}
	e := entry{name: words[0], isShared: slices.Contains(words[2:], shared)}
	e.rights = slices.DeleteFunc(words[2:], func(word string) bool { return word == shared })
	if !uplink.IsName(e.name) {
		return fmt.Errorf("a name is plain text of at most %d bytes", uplink.MaxNameBytes)
	}
	for _, word := range e.rights {
		if word == byCA || strings.HasPrefix(word, "sha256:") {
			return errors.New("the key must be the second word: put a name with spaces in single quotes")
		}
		if !isRight(word) {
			return fmt.Errorf("%.40q is no right: use publish, consume, publish:/PATH, consume:/PATH or none, or shared "+
				"for a key of several machines", word)
		}
	}
	if words[1] == byCA {
		if _, twice := all.byName[e.name]; twice {
			return errors.New("that certified name has an entry already: join the two")
		}
		all.byName[e.name] = e
		return nil
	}
	key, err := weida.ParseFingerprint(words[1])
	if err != nil {
		return fmt.Errorf("the second word must be a fingerprint or ca: %w", err)
	}
	if other, twice := all.byKey[key]; twice {
		return fmt.Errorf("%s has the same key: give each machine its own, or join the two entries", other.name)
	}
	all.byKey[key] = e
	return nil
}

// split returns the words of an entry. The first may be in quotes, because a certificate's name may have spaces.
func split(line string) ([]string, error) {
	line = strings.TrimSpace(line)
	quoted := strings.HasPrefix(line, "'") || strings.HasPrefix(line, `"`)
	if !quoted {
		return strings.Fields(line), nil
	}
	name, rest, closed := strings.Cut(line[1:], line[:1])
	if !closed {
		return nil, errors.New("the name has no closing quote")
	}
	return append([]string{name}, strings.Fields(rest)...), nil
}

func isRight(word string) bool {
	right, path, hasPath := strings.Cut(word, ":")
	if hasPath && weida.CheckPath(path) != nil {
		return false
	}
	return right == Publish || right == Consume || word == none
}
