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
	"github.com/weir-agent/weir/internal/setting/secret"
)

// Secret is a setting that names a file.
type Secret struct {
	Key   string
	Files []string // a certificate has two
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

	mu      sync.Mutex // held during I/O
	secrets []*watched
	invalid atomic.Pointer[[]Invalid]
}

type digest [sha256.Size]byte

type watched struct {
	Secret
	valid    digest   // of the last content that was valid
	reported digest   // valid, as of the last call of Set
	err      error    // of the last look
	warnings []string // for valid
}

// Set replaces the secrets, and looks at them. It returns the keys of those that have a new, valid content since the
// last call.
func (w *Watch) Set(secrets []Secret) (renewed []string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	before := map[string]digest{}
	for _, s := range w.secrets {
		before[s.Key] = s.reported
	}
	w.secrets = nil
	var invalid []Invalid
	for _, one := range secrets {
		reported, known := before[one.Key]
		s := &watched{Secret: one, reported: reported}
		w.secrets = append(w.secrets, s)
		s.err = s.look()
		if s.err != nil {
			invalid = append(invalid, Invalid{s.Key, s.err})
			continue
		}
		if known && s.valid != reported {
			renewed = append(renewed, s.Key)
		}
		s.reported = s.valid
	}
	w.invalid.Store(&invalid)
	return renewed
}

// Run looks at the files on each beat, until ctx is done.
func (w *Watch) Run(ctx context.Context) {
	for {
		select {
		case <-beat.Next():
			w.lookAtAll()
		case <-ctx.Done():
			return
		}
	}
}

func (w *Watch) lookAtAll() {
	w.mu.Lock()
	defer w.mu.Unlock()
	var invalid []Invalid
	for _, s := range w.secrets {
		failedBefore := s.err != nil // a single failure may be the middle of a rotation
		before := s.valid
		s.err = s.look()
		if s.err != nil && failedBefore {
			invalid = append(invalid, Invalid{s.Key, s.err})
		}
		if s.valid != before && w.Warn != nil {
			for _, warning := range s.warnings {
				w.Warn(s.Key, warning)
			}
		}
	}
	w.invalid.Store(&invalid)
}

// Invalid returns the result of the last look. It never waits for a disk.
func (w *Watch) Invalid() []Invalid {
	if invalid := w.invalid.Load(); invalid != nil {
		return *invalid
	}
	return nil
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
