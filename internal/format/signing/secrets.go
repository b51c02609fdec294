package signing

import (
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"
	"unicode"
)

const (
	secretPrefix = "whsec_"
	// minKeyBytes is the minimum of Standard Webhooks.
	minKeyBytes = 24
	newKeyBytes = 32
	// maxSecrets bounds the header and the work for each request.
	maxSecrets = 8
)

// secretForm says how a text lists secrets, and how a secret becomes a key.
type secretForm int

const (
	base64Words secretForm = iota // the key is the base64 after whsec_
	textWords                     // the key is the secret's own text, as in the forms below
	textLines                     // for secrets that users choose, which may contain spaces
	oneLine
)

// NewSecret returns a random secret, which suits every scheme.
func NewSecret() string {
	key := make([]byte, newKeyBytes)
	_, _ = rand.Read(key) // it cannot fail
	return secretPrefix + base64.StdEncoding.EncodeToString(key)
}

// isBlank includes the byte order mark, which is left in the middle of files that were concatenated.
func isBlank(r rune) bool { return unicode.IsSpace(r) || r == '\ufeff' }

// entry is a word or a line of a text, which is a secret unless it is a label.
type entry struct {
	text string
	line int // from 1
}

func (f secretForm) split(text string) (entries []entry) {
	text = strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(text)
	for i, line := range strings.Split(text, "\n") {
		parts := []string{strings.TrimFunc(line, isBlank)}
		if f == base64Words || f == textWords {
			parts = strings.FieldsFunc(line, func(r rune) bool { return isBlank(r) || r == ',' })
		}
		for _, part := range parts {
			if part != "" {
				entries = append(entries, entry{text: part, line: i + 1})
			}
		}
	}
	return entries
}

// Parse returns a signer for the secrets in text. It leaves out labels; see Review.
func Parse(text string, scheme *Scheme) (*Signer, error) {
	list, _ := scheme.secrets.review(scheme.secrets.split(text))
	switch {
	case scheme.secrets == oneLine && len(list) == 0:
		return nil, errors.New("has no secret")
	case scheme.secrets == oneLine && len(list) > 1:
		return nil, errors.New("has several lines, but signing_header holds one signature: keep only one secret")
	case len(list) == 0 || len(list) > maxSecrets:
		return nil, fmt.Errorf("has %d secrets; it must have from 1 to %d", len(list), maxSecrets)
	}
	s := &Signer{scheme: scheme}
	for i, secret := range list {
		key, hidden, err := scheme.secrets.decode(secret.text)
		if err != nil {
			return nil, fmt.Errorf("secret %d %w", i+1, err)
		}
		s.keys = append(s.keys, newKey(key))
		s.secrets = append(s.secrets, hidden)
	}
	if len(list) > 1 && strengthOf(list[0].text) <= shortText {
		return nil, errors.New("has several short words or lines, and any of them may be a label: keep only the secret")
	}
	return s, nil
}

func (f secretForm) isComment(secret string) bool {
	switch f {
	case textWords:
		return strings.HasPrefix(secret, "#")
	case textLines: // a generated password may begin with # too
		return strings.Trim(strings.Fields(secret)[0], "#") == ""
	}
	return false
}

// decode returns the key of a secret, and the part of its text that no message may show.
func (f secretForm) decode(secret string) (key []byte, hidden string, err error) {
	if f.isComment(secret) {
		return nil, "", errors.New("looks like a comment, which would be a secret that anyone can guess: remove it")
	}
	if f != base64Words {
		return []byte(secret), secret, nil
	}
	const remedy = "generate one with weir secret generate, or set signing_scheme to that of the secret's provider"
	encoded := strings.TrimRight(strings.TrimPrefix(secret, secretPrefix), "=")
	key, err = base64.RawStdEncoding.DecodeString(encoded)
	if err != nil {
		return nil, "", fmt.Errorf("is not %s followed by base64: %s", secretPrefix, remedy)
	}
	if len(key) < minKeyBytes {
		return nil, "", fmt.Errorf("has %d bytes, but Standard Webhooks requires at least %d: %s",
			len(key), minKeyBytes, remedy)
	}
	return key, encoded, nil
}
