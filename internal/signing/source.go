package signing

import (
	"sync/atomic"
	"time"

	"github.com/weir-agent/weir/internal/secret"
)

// checkInterval is how often the file is checked. A system call for each request would cost more than its signature.
const checkInterval = time.Second

// Source follows the secrets in a file or a variable. It is safe for concurrent use.
type Source struct {
	live *secret.Live[*Signer]
	last atomic.Pointer[check]
}

// check is the result of one look at the secrets.
type check struct {
	signer *Signer
	err    error
	at     time.Time
}

// Live returns the signer for the secrets as they are at each use, so a revoked secret is invalid at once.
func Live(from secret.Text, scheme *Scheme) *secret.Live[*Signer] {
	load := func() (*Signer, error) {
		text, err := from.Read()
		if err != nil {
			return nil, err
		}
		return Parse(text, scheme)
	}
	return secret.Follow(load, from.File)
}

// Follow reads the secrets, and returns their source.
func Follow(from secret.Text, scheme *Scheme) (*Source, error) {
	s := &Source{live: Live(from, scheme)}
	if _, err := s.Reload(); err != nil {
		return nil, err
	}
	return s, nil
}

// Signer returns the current signer. While the file is invalid, it returns the last good one together with the error.
func (s *Source) Signer() (*Signer, error) {
	last := s.last.Load()
	if time.Since(last.at) < checkInterval {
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
		if s.last.CompareAndSwap(last, &check{signer: signer, err: err, at: time.Now()}) {
			return signer, err
		}
	}
}
