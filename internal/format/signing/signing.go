// Package signing signs and verifies webhooks with HMAC-SHA256. The table in schemes.go defines each provider's
// scheme for both directions. No error includes a secret.
package signing

import (
	"crypto/hmac"
	"crypto/sha256"
	"hash"
	"net/http"
	"strconv"
	"sync"
	"time"
)

// Signer signs and verifies with a fixed list of secrets. It is safe for concurrent use.
type Signer struct {
	scheme  *Scheme
	keys    []*key
	secrets []string
}

// key keeps its hashes, because preparing one costs more than signing a small body.
type key struct {
	hashes sync.Pool
	digest [sha256.Size]byte // identifies the secret when its file is read again
	proof  *proof
}

func newKey(secret []byte) *key {
	k := &key{digest: sha256.Sum256(secret), proof: new(proof)}
	k.hashes.New = func() any { return hmac.New(sha256.New, secret) }
	return k
}

func (k *key) sum(prefix, body []byte) []byte {
	h := k.hashes.Get().(hash.Hash)
	defer k.hashes.Put(h)
	h.Reset()
	h.Write(prefix)
	h.Write(body)
	return h.Sum(nil)
}

// Secrets returns the texts that no message may show.
func (s *Signer) Secrets() []string { return s.secrets }

// Sign sets the headers for an attempt that is made at the given time. If the scheme has room for only one
// signature, it uses the first secret.
func (s *Signer) Sign(header http.Header, id string, at time.Time, body []byte) {
	timestamp := strconv.FormatInt(at.Unix(), 10)
	s.set(header, s.scheme.headers[0], id, timestamp, s.signatures(id, timestamp, body))
}

// Renew is Sign for a request that a provider has signed. It also replaces the signature under the scheme's other
// header names, which a receiver may read first.
func (s *Signer) Renew(header http.Header, id string, at time.Time, body []byte) {
	timestamp := strconv.FormatInt(at.Unix(), 10)
	signatures := s.signatures(id, timestamp, body)
	for i, names := range s.scheme.headers {
		if i == 0 || header[names.signature] != nil {
			s.set(header, names, id, timestamp, signatures)
		}
	}
}

// signatures returns the value of the signature header.
func (s *Signer) signatures(id, timestamp string, body []byte) string {
	scheme := s.scheme
	keys := s.keys
	if scheme.separator == "" || scheme.signsOnce {
		keys = keys[:1]
	}
	list := make([]byte, 0, 128)
	if scheme.timeLabel != "" {
		list = append(list, scheme.timeLabel+timestamp...)
	}
	prefix := scheme.prefix(id, timestamp)
	for _, k := range keys {
		if len(list) > 0 {
			list = append(list, scheme.separator...)
		}
		list = append(list, scheme.label...)
		list = scheme.encode(list, k.sum(prefix, body))
	}
	return string(list)
}

func (s *Signer) set(header http.Header, names headerNames, id, timestamp, signatures string) {
	values := []string{id, timestamp, signatures}
	if s.scheme.signsID {
		header[names.id] = values[0:1:1]
	}
	if names.timestamp != "" {
		header[names.timestamp] = values[1:2:2]
	}
	header[names.signature] = values[2:3:3]
}
