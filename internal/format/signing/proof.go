package signing

import (
	"crypto/sha256"
	"sync/atomic"
)

// proof says whether a secret has matched a signature. It lasts for as long as the secret stays in its file.
type proof struct {
	generation int // higher for a secret that was added later
	hasMatched atomic.Bool
}

// inherit takes over the proofs of the secrets that previous has too. It must be called before s is used.
func (s *Signer) inherit(previous *Signer) {
	known := map[[sha256.Size]byte]*proof{}
	for _, k := range previous.keys {
		if known[k.digest] == nil { // of two equal secrets, the first is tried first
			known[k.digest] = k.proof
		}
	}
	for _, k := range s.keys {
		k.proof = known[k.digest]
		if k.proof == nil {
			k.proof = &proof{generation: previous.newestGeneration() + 1}
		}
	}
}

func (s *Signer) newestGeneration() (newest int) {
	for _, k := range s.keys {
		newest = max(newest, k.proof.generation)
	}
	return newest
}

// IsProven reports whether one of the secrets that were added last has matched a signature. An older secret proves
// nothing, because its successor may have been mistyped.
func (s *Source) IsProven() bool {
	signer, _ := s.Reload() // the last good secrets stay valid
	newest := signer.newestGeneration()
	for _, k := range signer.keys {
		if k.proof.generation == newest && k.proof.hasMatched.Load() {
			return true
		}
	}
	return false
}
