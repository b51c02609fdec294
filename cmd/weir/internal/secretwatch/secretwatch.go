// Package secretwatch notices when the file of a secret or certificate changes or becomes invalid. Its user may keep
// the last valid content, or need it only to connect, so nothing else would fail before the next connection or start.
package secretwatch

import (
	"context"
	"crypto/sha256"
	"io/fs"
	"os"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/weir-agent/weir/internal/base/beat"
	"github.com/weir-agent/weir/internal/base/stages"
	"github.com/weir-agent/weir/internal/setting/secret"
)

// Secret is a setting that names a file.
type Secret struct {
	Key   string
	Files []string // a certificate has two
	// Source is the name of the source that checks its senders with the secret, if any does.
	Source string
	// Check validates the text of the first file. If it is nil, any text that can be read is valid.
	Check func(text string) error
	// Review, if not nil, returns warnings about a valid text. They do not quote it.
	Review func(text string) []string
}

// Invalid is a secret that cannot be used.
type Invalid struct {
	Key string
	Err error // it does not quote the secret
}

// Watch is safe for concurrent use. The zero value watches nothing.
type Watch struct {
	// Warn, if not nil, gets the warnings for each new content that Run finds. It is set before Run is called.
	Warn func(key, warning string)

	secrets atomic.Pointer[[]*watched]
}

type digest [sha256.Size]byte

type watched struct {
	Secret
	reported digest                // valid, as of the call of Set that made it
	looks    stages.Counter        // one at a time
	invalid  atomic.Pointer[error] // nil while the secret counts as valid

	mu       sync.Mutex // held during I/O; guards the rest
	valid    digest     // of the last content that was valid
	err      error      // of the last look
	warnings []string   // for valid
}

func (w *Watch) all() []*watched {
	if secrets := w.secrets.Load(); secrets != nil {
		return *secrets
	}
	return nil
}

// Set replaces the secrets, and looks at them. It returns the keys of those that have a new, valid content since the
// last call. Calls must not overlap.
func (w *Watch) Set(secrets []Secret) (renewed []string) {
	before := map[string]digest{}
	for _, s := range w.all() {
		before[s.Key] = s.reported
	}
	var all []*watched
	for _, one := range secrets {
		reported, known := before[one.Key]
		s := &watched{Secret: one, reported: reported}
		all = append(all, s)
		s.err = s.look()
		if s.err != nil {
			s.invalid.Store(new(s.err))
			continue
		}
		if known && s.valid != reported {
			renewed = append(renewed, s.Key)
		}
		s.reported = s.valid
	}
	w.secrets.Store(&all)
	return renewed
}

// Run looks at the files on each beat, until ctx is done.
func (w *Watch) Run(ctx context.Context) {
	for beat.Sleep(ctx, beat.Delay(0)) {
		w.startLooks()
	}
}

// startLooks gives each secret a goroutine, so that a read that hangs hides nothing about the others.
func (w *Watch) startLooks() *sync.WaitGroup {
	var looks sync.WaitGroup
	for _, s := range w.all() {
		if !s.mu.TryLock() { // the last look has not ended
			continue
		}
		s.looks.Begin()
		looks.Go(func() {
			defer s.mu.Unlock()
			defer s.looks.End()
			w.lookAgainLocked(s)
		})
	}
	return &looks
}

func (w *Watch) lookAgainLocked(s *watched) {
	failedBefore := s.err != nil // a single failure may be the middle of a rotation
	before := s.valid
	s.err = s.look()
	if s.err != nil && failedBefore {
		s.invalid.Store(new(s.err))
	} else {
		s.invalid.Store(nil)
	}
	if s.valid != before && w.Warn != nil {
		for _, warning := range s.warnings {
			w.Warn(s.Key, warning)
		}
	}
}

// Invalid returns the result of the last looks. It never waits for a disk.
func (w *Watch) Invalid() (all []Invalid) {
	for _, s := range w.all() {
		if err := s.invalid.Load(); err != nil {
			all = append(all, Invalid{s.Key, *err})
		}
	}
	return all
}

// Work shows whether the secrets with that Secret.Source can be read. Its subject is the key of a secret.
func (w *Watch) Work(source string) (slowest stages.Work) {
	for _, s := range w.all() {
		work := s.looks.Work()
		// All looks begin on the same beats, so one that hangs has finished the fewest.
		isSlower := !slowest.Waiting || work.Finished < slowest.Finished
		if s.Source == source && work.Waiting && isSlower {
			slowest = work
			slowest.Subject = s.Key
		}
	}
	return slowest
}

// look reads the files, and checks them if they have changed.
func (s *watched) look() error {
	var texts []string
	for _, name := range s.Files {
		if isStream(name) {
			return nil
		}
		content, err := secret.ReadFile(name)
		if err != nil {
			return err
		}
		texts = append(texts, string(content))
	}
	now := digest(sha256.Sum256([]byte(strings.Join(texts, "\x00"))))
	if now != s.valid && s.Check != nil {
		if err := s.Check(strings.TrimRight(texts[0], "\r\n")); err != nil {
			return err
		}
	}
	if now != s.valid && s.Review != nil {
		s.warnings = s.Review(texts[0])
	}
	s.valid = now
	return nil
}

// isStream reports whether a file is a pipe or a terminal. A read could block, or take what is meant for its user.
func isStream(name string) bool {
	path, _ := secret.Path(name) // reading the file reports the error
	info, err := os.Stat(path)
	return err == nil && info.Mode()&(fs.ModeNamedPipe|fs.ModeCharDevice) != 0
}
