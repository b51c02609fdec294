package tlssource

import (
	"crypto/x509"
	"encoding/json"
	"fmt"
	"net"
	"slices"
	"strings"
)

// A Server with one of these methods keeps the producers of different certificates apart.
type (
	ownerServer interface {
		AttachAs(nc *net.UnixConn, owner string)
	}
	renewalServer interface {
		AttachRenewable(nc *net.UnixConn, id, label string, renews func(label string) bool)
	}
)

const labelPrefix = "certificate "

// attach hands nc to the server. The names of its producers belong to the certificate: to its names
// if an authority vouches for them, so that they survive a renewal, and otherwise to its key.
func (s *Source) attach(nc *net.UnixConn, leaf *x509.Certificate) {
	// Stored progress is found by a hash of the id, so its form must not change.
	id, pinned := s.opts.pin(leaf)
	if !pinned && (leaf.Subject.CommonName != "" || len(leaf.DNSNames) > 0) {
		id = fmt.Sprintf("certificate %q %q", leaf.Subject.CommonName, leaf.DNSNames)
	}
	names := namesIn(leaf)
	vouched := !pinned && len(names) > 0
	if server, ok := s.server.(renewalServer); ok && vouched {
		list, _ := json.Marshal(names) // strings always encode
		server.AttachRenewable(nc, id, labelPrefix+string(list), func(label string) bool { return renews(names, label) })
	} else if server, ok := s.server.(ownerServer); ok {
		server.AttachAs(nc, id)
	} else {
		s.server.Attach(nc)
	}
}

// namesIn returns the names of a certificate with their kinds, sorted.
func namesIn(leaf *x509.Certificate) (names []string) {
	if leaf.Subject.CommonName != "" {
		names = append(names, "CN:"+leaf.Subject.CommonName)
	}
	for _, name := range leaf.DNSNames {
		names = append(names, "DNS:"+strings.ToLower(name))
	}
	for _, uri := range leaf.URIs {
		names = append(names, "URI:"+uri.String())
	}
	slices.Sort(names)
	return names
}

// renews reports whether a certificate with these names continues the one with that label: it has only
// gained names, or only lost some. One name in common is not enough. The hosts of a fleet often share
// one, and each would skip as many records as another has sent.
func renews(names []string, label string) bool {
	var earlier []string
	list, ok := strings.CutPrefix(label, labelPrefix)
	if !ok || json.Unmarshal([]byte(list), &earlier) != nil {
		return false
	}
	return containsAll(names, earlier) || containsAll(earlier, names)
}

func containsAll(names, wanted []string) bool {
	return !slices.ContainsFunc(wanted, func(name string) bool { return !slices.Contains(names, name) })
}
