package admin

import "github.com/weir-agent/weir/internal/format/signing"

// NoRefusedSignatures returns the first value of SourceState.RefusedSignatures. It has every cause, so that a metric
// exists before its first increase.
func NoRefusedSignatures() map[string]uint64 {
	return map[string]uint64{signing.Missing: 0, signing.Mismatch: 0, signing.Expired: 0}
}

// Unverified reports whether the sender has not proved that it knows a signing secret, and so may be anyone.
func (r *Refusal) Unverified() bool { return r.Signature != "" && r.Signature != signing.Expired }

// BlamesSignature reports whether the sender has signed, but with another secret or at another time.
func (r *Refusal) BlamesSignature() bool {
	return r.Signature == signing.Mismatch || r.Signature == signing.Expired
}

// Unsigned reports whether the sender has not even tried to sign. Scanners do that to every public address.
func (r *Refusal) Unsigned() bool { return r.Signature == signing.Missing }
