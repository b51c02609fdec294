package deadletter

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/weir-agent/weir/wab/record"
)

// List iterates over the letters in the order they were added, except that compaction and retries move
// letters to the end. A letter that stays in the store comes exactly once, even if it moves meanwhile.
// On damage it yields a *CorruptError and continues. The caller may retain each letter.
func (s *Store) List() iter.Seq2[Letter, error] {
	return s.each(func(f *file) bool { return f.live > 0 || f.damaged || f.locked }, func(entry) bool { return true })
}

// each yields the live letters that match the filters, each once. Compaction is suspended while it runs.
func (s *Store) each(wantFile func(*file) bool, want func(entry) bool) iter.Seq2[Letter, error] {
	return func(yield func(Letter, error) bool) {
		resume := s.suspendCompaction()
		defer resume()
		pass := s.beginListing()
		defer s.endListing(pass) // also if yield panics
		var found entry
		wantAndNote := func(e entry) bool {
			found = e
			return want(e)
		}
		yieldOnce := func(l Letter, err error) bool {
			isRepeat := err == nil && !s.claim(pass, keyOf(l.ID), found)
			return isRepeat || yield(l, err)
		}
		for f, size := s.nextFile(0, wantFile); f != nil; f, size = s.nextFile(f.number, wantFile) {
			if !s.eachIn(f, size, 0, wantAndNote, yieldOnce) {
				return
			}
		}
		s.yieldPages(s.missedBy(pass), want, yield)
	}
}

// suspendCompaction keeps compaction from beginning with another file. A copy of the oldest file that is under way
// goes on, so a reader must expect its letters to move.
func (s *Store) suspendCompaction() (resume func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.iterators++
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.iterators--
	}
}

// nextFile returns the first matching file after number, and its durable length.
func (s *Store) nextFile(number uint64, want func(*file) bool) (*file, int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, f := range s.files {
		if f.number > number && want(f) {
			return f, f.size
		}
	}
	return nil, 0
}

// eachIn yields the matching live letters of one file. It may skip those before the record with the index from.
// It returns false if yield did.
func (s *Store) eachIn(f *file, size int64, from uint32, want func(entry) bool, yield func(Letter, error) bool) bool {
	handle, done, err := s.handleOf(f)
	if errors.Is(err, fs.ErrNotExist) {
		s.setSuspect(f, true)
		return true
	}
	if err != nil {
		return yield(Letter{}, err)
	}
	defer done() // read-only
	w, _, err := openWalker(f.name, handle, size, s.opts.Codec)
	if isDamagedHeader(w, err) {
		s.setSuspect(f, true)
	}
	if err != nil {
		return yield(Letter{}, err)
	}
	w.skipTo(from)
	live := 0
	for it, ok := w.next(); ok; it, ok = w.next() {
		switch {
		case it.damage != nil:
			if !it.locked && w.readErr == nil {
				s.setSuspect(f, true)
			}
			if !(it.tail && s.opts.ReadOnly) && !yield(Letter{}, it.damage) {
				return false
			}
		case it.letter != nil:
			e, ok := s.liveEntry(f, it)
			if ok {
				live++
			}
			e.wait.describe(it.letter)
			if ok && want(e) && !yield(*it.letter, nil) {
				return false
			}
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if live < f.live && w.readErr == nil { // zeros at the end of a file look like a clean end
		f.suspect = true
	}
	return true
}

// liveEntry returns the index entry for it.letter and reports whether this copy is the live one.
func (s *Store) liveEntry(f *file, it item) (entry, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	e, ok := s.index[keyOf(it.letter.ID)]
	return e, ok && e.file == f.number && e.at == it.at
}

// minPrefixDigits is the length of the shortest id prefix that Find accepts.
const minPrefixDigits = 4

// Find returns the id of the only letter whose id starts with text. The "sha256:" prefix is
// optional.
func (s *Store) Find(text string) (record.ID, error) {
	digits := strings.ToLower(strings.TrimPrefix(text, "sha256:"))
	if len(digits) < minPrefixDigits || len(digits) > hex.EncodedLen(len(record.ID{})) ||
		strings.Trim(digits, "0123456789abcdef") != "" {
		return record.ID{}, fmt.Errorf("deadletter: %q is not an id: give at least its first %d hex digits", text,
			minPrefixDigits)
	}
	found := s.keysMatching(digits)
	switch len(found) {
	case 0:
		return record.ID{}, fmt.Errorf("%w: %s", ErrNotFound, text)
	case 1:
	default:
		return record.ID{}, fmt.Errorf("deadletter: %d ids begin with %s: give more digits", len(found), text)
	}
	var id record.ID
	copy(id[:], found[0][:])
	letter, err := s.Get(id)
	if err == nil && !strings.HasPrefix(letter.ID.String(), "sha256:"+digits) {
		err = fmt.Errorf("%w: %s", ErrNotFound, text)
	}
	return letter.ID, err
}

// keysMatching returns the keys of the letters whose ids may begin with digits, which are valid hex.
func (s *Store) keysMatching(digits string) (found []key) {
	lowest := paddedKey(digits, "0")
	highest := paddedKey(digits, "f")
	s.mu.Lock()
	defer s.mu.Unlock()
	if lowest == highest { // a whole key needs no scan
		if _, exists := s.index[lowest]; exists {
			return []key{lowest}
		}
		return nil
	}
	for k := range s.index {
		// A prefix includes the first byte, which rules out most keys cheaply.
		if k[0] != lowest[0] {
			continue
		}
		if bytes.Compare(lowest[:], k[:]) <= 0 && bytes.Compare(k[:], highest[:]) <= 0 {
			found = append(found, k)
		}
	}
	return found
}

// paddedKey returns the key of the id that begins with digits, and continues with the digit pad.
func paddedKey(digits, pad string) (k key) {
	length := hex.EncodedLen(len(k))
	padded := digits + strings.Repeat(pad, length)
	_, _ = hex.Decode(k[:], []byte(padded[:length])) // Find has checked the digits
	return k
}

// Get returns the letter with the given id. It returns ErrNotFound if there is none, and a
// *CorruptError if it fails verification.
func (s *Store) Get(id record.ID) (Letter, error) {
	s.mu.Lock()
	e, ok := s.index[keyOf(id)]
	if !ok {
		s.mu.Unlock()
		return Letter{}, fmt.Errorf("%w: %v", ErrNotFound, id)
	}
	f := s.fileLocked(e.file)
	size := f.size
	s.mu.Unlock()
	var found *Letter
	var bad error
	s.eachIn(f, size, e.at, func(e2 entry) bool { return e2 == e }, func(l Letter, err error) bool {
		if err != nil {
			bad = err
			return true
		}
		found = &l
		return false
	})
	s.mu.Lock()
	changed := s.index[keyOf(id)] != e
	s.mu.Unlock()
	switch {
	case found != nil:
		return *found, nil
	case changed: // moved by compaction, requeued or dropped during the read
		return s.Get(id)
	case bad != nil:
		return Letter{}, bad
	}
	return Letter{}, fmt.Errorf("deadletter: the file that held %v is gone: %w", id, ErrNotFound)
}

// exported is the JSON form of a letter.
type exported struct {
	ID       record.ID `json:"id"`
	Shard    int       `json:"shard"`
	Segment  string    `json:"segment"`
	Index    uint64    `json:"index"`
	State    string    `json:"state"`
	Reason   string    `json:"reason"`
	Status   int       `json:"status,omitempty"`
	Attempts int       `json:"attempts"`
	Appended time.Time `json:"appended"`
	Died     time.Time `json:"died"`
	Requeued bool      `json:"requeued,omitempty"`
	Payload  *string   `json:"payload,omitempty"` // if valid UTF-8
	Base64   string    `json:"payload_base64"`
}

// MarshalJSON encodes the letter as weir deadletter export does.
func (l Letter) MarshalJSON() ([]byte, error) { return json.Marshal(l.exported()) }

func (l Letter) exported() exported {
	out := exported{
		ID: l.ID, Shard: l.Shard, Segment: l.Segment, Index: l.Index, Reason: l.Reason, Status: l.Status,
		Attempts: l.Attempts,
		Appended: l.Appended.UTC(), Died: l.Died.UTC(), Requeued: l.Requeued, State: l.State(),
		Base64: base64.StdEncoding.EncodeToString(l.Payload),
	}
	if utf8.Valid(l.Payload) {
		text := string(l.Payload)
		out.Payload = &text
	}
	return out
}
