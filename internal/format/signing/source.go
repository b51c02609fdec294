package signing

import (
	"errors"
	"os"
	"sync/atomic"
	"time"

	"github.com/weir-agent/weir/internal/setting/secret"
)

// checkInterval is how often the file is checked. A system call for each request would cost more than its signature.
const checkInterval = time.Second

// revocationDelay is how long a removed secret may still verify a request.
const revocationDelay = 10 * time.Millisecond

// rewriteTime is how long a file may be empty before that revokes its secrets. An editor or a shell empties a file
// before it writes, and some senders never retry.
const rewriteTime = time.Second

// Source follows the secrets in a file or a variable. It is safe for concurrent use.
type Source struct {
	file string
	live *secret.Live[*Signer]
	last atomic.Pointer[check]
}

// check is the result of one look at the secrets.
type check struct {
	signer *Signer
	err    error
	at     time.Time
	// emptiedAt is when the file was emptied. It is zero if the file has had valid secrets since.
	emptiedAt time.Time
}

// Follow reads the secrets, and returns their source.
func Follow(from secret.Text, scheme *Scheme) (*Source, error) {
	previous := new(Signer) // secret.Live runs one load at a time
	load := func() (*Signer, error) {
		text, err := from.Read()
		if err != nil {
			return nil, err
		}
		signer, err := Parse(text, scheme)
		if err != nil {
			return nil, err
		}
		signer.inherit(previous)
		previous = signer
		return signer, nil
	}
	s := &Source{file: from.File, live: secret.Follow(load, from.File)}
	if _, err := s.Reload(); err != nil {
		return nil, err
	}
	return s, nil
}

// Signer returns the current signer. While the file is invalid, it returns the last good one together with the error.
func (s *Source) Signer() (*Signer, error) { return s.checkedWithin(checkInterval) }

// Verify is Signer.Verify for the current secrets. It refuses no request before it has checked the file, because some
// senders never retry.
func (s *Source) Verify(c Claim, body []byte, now time.Time) *Failure {
	signer, _ := s.checkedWithin(revocationDelay) // the last good secrets stay valid
	failure := signer.Verify(c, body, now)
	if failure == nil {
		return nil
	}
	latest, err := s.Reload()
	if latest != signer {
		return latest.Verify(c, body, now)
	}
	if err != nil { // the sender must not see the path in it
		failure.Text += " (signing_secret_file is invalid, so weir uses its previous content)"
	}
	return failure
}

// IsRevoked reports whether the file was emptied, as of the last call of Verify. Its result then does not count.
func (s *Source) IsRevoked() bool {
	emptiedAt := s.last.Load().emptiedAt
	return !emptiedAt.IsZero() && time.Since(emptiedAt) >= rewriteTime
}

// emptiedAt returns check.emptiedAt for a look that has the result err, and follows last, which may be nil.
func (s *Source) emptiedAt(last *check, err error) time.Time {
	switch {
	case err == nil || last == nil:
		return time.Time{}
	case !last.emptiedAt.IsZero() || !errors.Is(err, secret.ErrEmpty):
		return last.emptiedAt
	}
	path, _ := secret.Path(s.file) // The file has been read.
	if info, err := os.Stat(path); err == nil && info.ModTime().Before(time.Now()) {
		return info.ModTime()
	}
	return time.Now()
}

func (s *Source) checkedWithin(interval time.Duration) (*Signer, error) {
	last := s.last.Load()
	if time.Since(last.at) < interval {
		return last.signer, last.err
	}
	return s.Reload()
}

// Reload is like Signer, but checks the file now.
func (s *Source) Reload() (*Signer, error) {
	for {
		last := s.last.Load()
		signer, err := s.live.Get()
		// A concurrent call may have read the file earlier, so the one that loses the race looks again.
		next := &check{signer: signer, err: err, at: time.Now(), emptiedAt: s.emptiedAt(last, err)}
		if s.last.CompareAndSwap(last, next) {
			return signer, err
		}
	}
}
