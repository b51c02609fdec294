// Package peers is the table of who may connect to a hub or a broker, under which name and with which rights.
// The table can be replaced while links are open, and then applies to those too.
//
// This package is not promised to other programs: see docs/reference/compatibility.md.
package peers

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/weir-agent/weir/internal/format/uplink"
	"github.com/weir-agent/weir/internal/setting/expiry"
	"github.com/weir-agent/weir/internal/setting/secret"
	"github.com/weir-agent/weir/weida"
)

const (
	// Each refused key is logged once in logPeriod, and at most maxLogged keys are.
	logPeriod = time.Minute
	maxLogged = 100
	// keepCertified is how long the name of a certified key is kept without a link. It outlasts any handshake.
	keepCertified = 10 * time.Minute
)

// Config is the content of a table.
type Config struct {
	// Entries are the named peers; see Help.
	Entries []string
	// Keys are further fingerprints, without a name or rights.
	Keys []string
	// CAFile has the CAs whose certificates admit a peer under their common name. It may be empty.
	CAFile string
	// Anybody admits all other keys too.
	Anybody bool
}

// Table admits peers to the runtime that it guards. It is safe for concurrent use.
type Table struct {
	setting string
	log     *slog.Logger

	mu        sync.RWMutex
	runtime   *weida.Runtime
	rules     *rules
	certified map[weida.Fingerprint]certified
	logged    map[weida.Fingerprint]bool // in this period
	period    time.Time
	refused   map[weida.Fingerprint]Refused
}

// rules is a parsed Config. It is never changed.
type rules struct {
	entries
	ca      *secret.Live[*tls.Config] // nil without a CA
	anybody bool
}

// certified is a key that the CA has signed.
type certified struct {
	name     string
	chain    []*x509.Certificate // as presented
	verified []*x509.Certificate // up to the CA
	seen     time.Time
}

// New returns a table. setting is the key of Config.Entries, for the log.
func New(c Config, setting string, log *slog.Logger) (*Table, error) {
	r, err := c.parse()
	if err != nil {
		return nil, err
	}
	return &Table{
		setting: setting, log: log, rules: r,
		certified: map[weida.Fingerprint]certified{}, refused: map[weida.Fingerprint]Refused{},
	}, nil
}

// Check reports whether New would succeed.
func (c Config) Check() error {
	_, err := c.parse()
	return err
}

func (c Config) parse() (*rules, error) {
	all, err := parse(c.Entries)
	if err != nil {
		return nil, fmt.Errorf("peers: %w", err)
	}
	for _, text := range c.Keys {
		key, err := weida.ParseFingerprint(text)
		if err != nil {
			return nil, fmt.Errorf("clients: %q: %w", text, err)
		}
		if _, named := all.byKey[key]; !named {
			all.byKey[key] = entry{name: key.String()}
		}
	}
	r := &rules{entries: all, anybody: c.Anybody}
	if c.CAFile == "" {
		return r, nil
	}
	r.ca = secret.TLS{CAFile: c.CAFile}.Follow()
	_, err = r.ca.Get()
	return r, err
}

// Guard makes rt the runtime whose links an Update closes.
func (t *Table) Guard(rt *weida.Runtime) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.runtime = rt
}

var (
	errUnknown = errors.New("its key is not listed in peers")
	errShutOut = errors.New("says none")
)

// verify checks a chain against the CA, and returns it with the CA that lasts longest. While the CA file is
// unreadable, the last good one applies.
func (r *rules) verify(chain []*x509.Certificate) ([]*x509.Certificate, error) {
	if r.ca == nil || len(chain) == 0 {
		return nil, errUnknown
	}
	ca, unreadable := r.ca.Get()
	opts := x509.VerifyOptions{
		Roots: ca.RootCAs, Intermediates: x509.NewCertPool(), KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth},
	}
	for _, c := range chain[1:] {
		opts.Intermediates.AddCert(c)
	}
	verified, err := chain[0].Verify(opts)
	if err != nil {
		return nil, errors.Join(err, unreadable)
	}
	byRootExpiry := func(a, b []*x509.Certificate) int { return a[len(a)-1].NotAfter.Compare(b[len(b)-1].NotAfter) }
	return slices.MaxFunc(verified, byRootExpiry), nil
}

func nameIn(leaf *x509.Certificate, key weida.Fingerprint) string {
	for _, name := range append([]string{leaf.Subject.CommonName}, leaf.DNSNames...) {
		if name != "" && uplink.IsName(name) {
			return name
		}
	}
	return key.String()
}

// Admit implements the Gate of weida.ServerTLS.
func (t *Table) Admit(key weida.Fingerprint, chain []*x509.Certificate) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.tidyLocked(time.Now())
	_, listed := t.rules.byKey[key]
	verified, err := t.rules.verify(chain)
	if err == nil {
		t.certified[key] = certified{name: nameIn(chain[0], key), chain: chain, verified: verified, seen: time.Now()}
	} else if listed || t.rules.anybody {
		err = nil
	}
	if e, admitted := t.entryLocked(key); err == nil && !admitted {
		err = fmt.Errorf("the entry of %s %w", e.name, errShutOut)
	}
	switch {
	case err == nil:
		delete(t.refused, key)
		return nil
	case len(chain) == 0: // a token
		t.logRefusalLocked(key, err)
		return err
	}
	e, _ := t.entryLocked(key)
	name := e.name
	if name == "" && !isSelfSigned(chain[0]) {
		name = nameIn(chain[0], key)
	}
	return &refusal{error: err, table: t, key: key, name: name}
}

func isSelfSigned(c *x509.Certificate) bool { return slices.Equal(c.RawIssuer, c.RawSubject) }

// Expiring returns the connected peers that depend on a certificate which needs to be renewed.
func (t *Table) Expiring(now time.Time) (all []expiry.Warning) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for key, e := range t.linkedLocked() {
		if _, listed := t.rules.byKey[key]; listed {
			continue
		}
		if w, found := expiry.OfChain(fmt.Sprintf("peer %q", e.name), t.certified[key].verified, now); found {
			all = append(all, w)
		}
	}
	return all
}

// tidyLocked forgets, once in a period, what was logged and the certified keys that are gone.
func (t *Table) tidyLocked(now time.Time) {
	if now.Sub(t.period) < logPeriod {
		return
	}
	t.period = now
	t.forgetRefusedLocked(now)
	t.logged = map[weida.Fingerprint]bool{}
	linked := t.linkedLocked()
	maps.DeleteFunc(t.certified, func(key weida.Fingerprint, c certified) bool {
		_, hasLink := linked[key]
		return !hasLink && now.Sub(c.seen) > keepCertified
	})
}

// linkedLocked returns the entries of the admitted keys that have a link.
func (t *Table) linkedLocked() map[weida.Fingerprint]entry {
	linked := map[weida.Fingerprint]entry{}
	if t.runtime == nil {
		return linked
	}
	for _, link := range t.runtime.Connections() {
		key, hasKey := link.Peer.Fingerprint()
		e, admitted := t.entryLocked(key) // a broker's own connectors are not
		if hasKey && admitted {
			linked[key] = e
		}
	}
	return linked
}

func (t *Table) entryLocked(key weida.Fingerprint) (e entry, admitted bool) {
	e, admitted = t.rules.byKey[key]
	if c, isCertified := t.certified[key]; isCertified && !admitted {
		e = t.rules.byName[c.name]
		e.name = c.name
		admitted = true
	}
	if slices.Contains(e.rights, none) {
		return e, false
	}
	return e, admitted || t.rules.anybody
}

// Name returns the name of a peer, which is its fingerprint or its user if it has no other.
func (t *Table) Name(peer weida.PeerIdentity) string {
	t.mu.RLock()
	defer t.mu.RUnlock()
	key, _ := peer.Fingerprint()
	e, _ := t.entryLocked(key)
	return cmp.Or(e.name, peer.String())
}

// IsShared reports whether the peer's entry says that several machines use its key on purpose.
func (t *Table) IsShared(peer weida.PeerIdentity) bool {
	t.mu.RLock()
	defer t.mu.RUnlock()
	key, _ := peer.Fingerprint()
	e, _ := t.entryLocked(key)
	return e.isShared
}

// Names returns the names of the entries that admit a peer. A name may be there twice.
func (t *Table) Names() (names []string) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for _, e := range slices.AppendSeq(slices.Collect(maps.Values(t.rules.byKey)), maps.Values(t.rules.byName)) {
		if !slices.Contains(e.rights, none) {
			names = append(names, e.name)
		}
	}
	return names
}

// Allow returns the check for a right at a path. otherwise decides for the peers that are admitted without
// rights of their own; nil allows them.
func (t *Table) Allow(right, path string, otherwise func(weida.PeerIdentity) bool) func(weida.PeerIdentity) bool {
	return func(peer weida.PeerIdentity) bool {
		key, hasKey := peer.Fingerprint()
		t.mu.RLock()
		e, admitted := t.entryLocked(key)
		t.mu.RUnlock()
		switch {
		case hasKey && !admitted:
			return false
		case len(e.rights) > 0:
			return e.may(right, path)
		}
		return otherwise == nil || otherwise(peer)
	}
}

// Update replaces the table, and closes the links of the peers that it no longer admits. It also closes those
// whose rights have changed: they redial, and their subscriptions are then checked again.
func (t *Table) Update(c Config) error {
	next, err := c.parse()
	if err != nil {
		return err
	}
	t.mu.Lock()
	before := t.linkedLocked()
	previous := t.rules
	t.rules = next
	clear(t.logged)
	for key := range next.byKey {
		delete(t.refused, key)
	}
	for key, c := range t.certified {
		c.verified, err = next.verify(c.chain)
		t.certified[key] = c
		if err != nil {
			delete(t.certified, key)
		}
	}
	expelled := map[weida.Fingerprint]bool{}
	for key, was := range before {
		now, admitted := t.entryLocked(key)
		_, stillListed := next.byKey[key]
		if _, wasListed := previous.byKey[key]; wasListed && !stillListed && admitted {
			t.log.Warn("a removed peer is still admitted, by ca_file or anybody; to shut it out, give it the right none",
				"peer", was.name)
		}
		if !admitted || !slices.Equal(now.rights, was.rights) {
			expelled[key] = true
			t.log.Info("closing the links of a peer whose rights have changed", "peer", was.name, "admitted", admitted)
		}
	}
	rt := t.runtime
	t.mu.Unlock()
	if len(expelled) > 0 {
		rt.Expel(Changed, func(peer weida.PeerIdentity) bool { return expelled[peer.Key] })
	}
	return nil
}

// Changed is what an expelled peer is told.
const Changed = "the rights of this key have changed"
