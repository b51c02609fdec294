package tlssource

import (
	"crypto/x509"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/weir-agent/weir/ingest"
)

const labelPrefix = "certificate "

// ownerOf returns whom the names of a connection's producers belong to: the certificate's names
// if an authority vouches for them, so that they survive a renewal, and otherwise its key.
func (s *Source) ownerOf(leaf *x509.Certificate) ingest.Owner {
	// Stored progress is found by a hash of the id, so its form must not change.
	id, pinned := s.opts.pin(leaf)
	if !pinned && (leaf.Subject.CommonName != "" || len(leaf.DNSNames) > 0) {
		id = fmt.Sprintf("certificate %q %q", leaf.Subject.CommonName, leaf.DNSNames)
	}
	names := namesIn(leaf)
	if pinned || len(names) == 0 {
		return ingest.Owner{ID: id}
	}
	list, _ := json.Marshal(names) // strings always encode
	return ingest.Owner{
		ID: id, Label: labelPrefix + string(list),
		Renews: func(label string) bool { return renews(names, label) },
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
