package peers

import (
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"time"

	"github.com/weir-agent/weir/weida"
)

const (
	// A refused key is listed for keepRefused after its last attempt, which is several retries of an edge.
	keepRefused = 2 * time.Minute
	maxRefused  = 1000
)

// Refused is the last handshake of a key that is not authorized.
type Refused struct {
	Key string
	// Name is the one in its entry or its certificate. Nothing has verified the latter. It may be empty.
	Name    string
	Address string
	Reason  string
	// Revoked says that its entry has the right none.
	Revoked bool
	Time    time.Time
}

// refusal is the error of Admit for a TLS handshake. Only the transport knows the address.
type refusal struct {
	error
	table *Table
	key   weida.Fingerprint
	name  string
}

func (r *refusal) Unwrap() error { return r.error }

// RefusedAt lists and logs the refusal; see the Gate of weida.ServerTLS.
func (r *refusal) RefusedAt(remote net.Addr) {
	t := r.table
	t.mu.Lock()
	defer t.mu.Unlock()
	if _, listed := t.refused[r.key]; listed || len(t.refused) < maxRefused {
		t.refused[r.key] = Refused{
			Key: r.key.String(), Name: r.name, Address: remote.String(), Reason: fmt.Sprintf("%.256s", r.Error()),
			Revoked: errors.Is(r, errShutOut), Time: time.Now(),
		}
	}
	t.logRefusalLocked(r.key, r.error, "address", remote.String())
}

// logRefusalLocked offers the line only for a stranger. For a key that is revoked or expired, it would be bad advice.
func (t *Table) logRefusalLocked(key weida.Fingerprint, why error, more ...any) {
	if t.logged[key] || len(t.logged) >= maxLogged {
		return
	}
	t.logged[key] = true
	_, invalid := errors.AsType[x509.CertificateInvalidError](why)
	if invalid || errors.Is(why, errShutOut) {
		t.log.Warn("refused a key", append([]any{"key", key.String(), "reason", why}, more...)...)
		return
	}
	t.log.Warn("refused a key; to admit it, add this line to "+t.setting+" and reload",
		append([]any{"line", "NAME " + key.String(), "reason", why}, more...)...)
}

func (t *Table) forgetRefusedLocked(now time.Time) {
	maps.DeleteFunc(t.refused, func(_ weida.Fingerprint, r Refused) bool { return now.Sub(r.Time) > keepRefused })
}

// Refused returns the keys that were refused lately and have not been authorized since, sorted by name and key.
func (t *Table) Refused(now time.Time) []Refused {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.forgetRefusedLocked(now)
	return slices.SortedFunc(maps.Values(t.refused), func(a, b Refused) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Key, b.Key))
	})
}
