package signing

import (
	"time"

	"github.com/weir-agent/weir/internal/setting/secret"
)

// Verifier describes a source that verifies signatures.
type Verifier struct {
	Source  string
	Secrets secret.Text
	Scheme  *Scheme
}

// Scheme returns the scheme of the signatures.
func (s *Signer) Scheme() *Scheme { return s.scheme }

// OfRequest returns a signer with only the secrets that have signed a request at about that time, or nil if none has.
// The request's receiver may know no other.
func (s *Signer) OfRequest(c Claim, body []byte, at time.Time) *Signer {
	own := &Signer{scheme: s.scheme, secrets: s.secrets}
	for _, k := range s.keys {
		if one := (Signer{scheme: s.scheme, keys: []*key{k}}); one.Verify(c, body, at) == nil {
			own.keys = append(own.keys, k)
		}
	}
	if len(own.keys) == 0 {
		return nil
	}
	return own
}
