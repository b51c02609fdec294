package signing

import (
	"crypto/sha256"
	"crypto/subtle"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"
)

// tolerance is how far a timestamp may be from the clock. Most providers' libraries use the same.
const tolerance = 5 * time.Minute

// The causes of a Failure.
const (
	Missing  = "missing"  // no scheme's signature is there, so the sender is probably no provider
	Mismatch = "mismatch" // a secret or the scheme is wrong, or the request is forged
	Expired  = "expired"  // the signature is right, but its timestamp is not
)

// Failure says why a request is not verified. Its text quotes nothing from the request.
type Failure struct{ Cause, Text string }

// Claim is what a request's headers say about its signature.
type Claim struct {
	// ID is the sender's event id, or empty if no header has one.
	ID string

	header     string // the name under which the signatures came
	timestamp  string
	signatures []string
}

// Claim reads the headers, so that a request without a signature can be refused before its body is read.
func (s *Scheme) Claim(header http.Header) (Claim, *Failure) {
	names, ok := s.namesIn(header)
	if !ok {
		return Claim{}, s.explainAbsence(header)
	}
	c := Claim{ID: header.Get(names.id), header: names.signature, timestamp: header.Get(names.timestamp)}
	if s.isPlain {
		c.signatures = []string{plainInHex(header.Get(names.signature))}
		return c, nil
	}
	items := []string{header.Get(names.signature)}
	if s.separator != "" {
		items = strings.Split(items[0], s.separator)
	}
	for _, item := range items { // other labels belong to other algorithms, or are details
		item = strings.TrimSpace(item)
		if signature, ok := strings.CutPrefix(item, s.label); ok {
			c.signatures = append(c.signatures, signature)
		} else if s.timeLabel != "" && strings.HasPrefix(item, s.timeLabel) {
			c.timestamp = item[len(s.timeLabel):]
		}
	}
	if s.signsID && c.ID == "" {
		return Claim{}, &Failure{Mismatch, fmt.Sprintf("the request has %s, but no %s", names.signature, names.id)}
	}
	return c, nil
}

// plainInHex returns a signature in lowercase hex, or "" if it is no SHA-256 sum in hex or base64.
func plainInHex(signature string) string {
	const label = "sha256="
	if len(signature) > len(label) && strings.EqualFold(signature[:len(label)], label) {
		signature = signature[len(label):]
	}
	for _, decode := range []func(string) ([]byte, error){
		hex.DecodeString, base64.RawStdEncoding.DecodeString, base64.RawURLEncoding.DecodeString,
	} {
		if sum, err := decode(strings.TrimSuffix(signature, "=")); err == nil && len(sum) == sha256.Size {
			return hex.EncodeToString(sum)
		}
	}
	return ""
}

func (s *Scheme) namesIn(header http.Header) (headerNames, bool) {
	for _, names := range s.headers {
		if header.Get(names.signature) != "" {
			return names, true
		}
	}
	return headerNames{}, false
}

func (s *Scheme) explainAbsence(header http.Header) *Failure {
	for _, other := range schemes {
		if _, ok := other.namesIn(header); ok {
			setting := "signing_scheme is " + s.name
			if s.isPlain {
				setting = "signing_header is " + s.headers[0].signature
			}
			return &Failure{Mismatch, fmt.Sprintf("the signature is of the scheme %s, but %s", other.name, setting)}
		}
	}
	return &Failure{Missing, "the signature is missing: the request has no " + s.headers[0].signature}
}

// Verify returns nil if one of the secrets has signed the request, at about the time now.
func (s *Signer) Verify(c Claim, body []byte, now time.Time) *Failure {
	seconds, err := strconv.ParseInt(c.timestamp, 10, 64)
	if s.scheme.signsTime && err != nil {
		return &Failure{Mismatch, "the timestamp for " + c.header + " is missing, or is not a number of seconds"}
	}
	// The signature comes first, so that a forged timestamp cannot put the blame on the clock.
	if !s.matches(c, body) {
		return &Failure{Mismatch, c.header + " matches no secret: compare signing_secret_file or signing_secret_env " +
			"with the sender's secret"}
	}
	age := now.Truncate(time.Second).Sub(time.Unix(seconds, 0))
	if !s.scheme.signsTime || age.Abs() <= tolerance {
		return nil
	}
	direction := "behind"
	if age < 0 {
		direction = "ahead of"
	}
	return &Failure{Expired, fmt.Sprintf("the signature matches, but its timestamp is %v %s weir's clock, and the "+
		"limit is %v: check the clocks", age.Abs(), direction, tolerance)}
}

// matches hashes the body once for each secret, however many signatures the request has. During a rotation, a
// provider may sign with two secrets, and so prove both.
func (s *Signer) matches(c Claim, body []byte) bool {
	prefix := s.scheme.prefix(c.ID, c.timestamp)
	matched := 0
	for _, k := range s.keys {
		want := s.scheme.encode(nil, k.sum(prefix, body))
		for _, got := range c.signatures {
			if subtle.ConstantTimeCompare([]byte(got), want) == 1 {
				k.proof.hasMatched.Store(true)
				matched++
			}
		}
		if matched >= len(c.signatures) {
			break
		}
	}
	return matched > 0
}
