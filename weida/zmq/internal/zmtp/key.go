package zmtp

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"strings"

	"golang.org/x/crypto/curve25519"
	"golang.org/x/crypto/nacl/box"
)

const (
	keyBytes = 32

	// Z85 (RFC 32) writes each four bytes as five of these digits.
	z85Digits   = "0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ.-:+=^!/*?&<>()[]{}@%$#"
	groupBytes  = 4
	groupDigits = 5
	keyDigits   = keyBytes / groupBytes * groupDigits
)

// Key is a public or secret Curve25519 key.
type Key [keyBytes]byte

// NewSecretKey returns a random key.
func NewSecretKey() Key {
	return Key(randomBytes(keyBytes))
}

// Public returns the public key of a secret key.
func (k Key) Public() Key {
	var public [keyBytes]byte
	curve25519.ScalarBaseMult(&public, (*[keyBytes]byte)(&k))
	return public
}

// share returns the key of the boxes between a secret key and a peer's public key.
func (k Key) share(peer Key) (*[keyBytes]byte, error) {
	// With a few special public keys, everyone knows the result. Precompute does not refuse them.
	if _, err := curve25519.X25519(k[:], peer[:]); err != nil {
		return nil, fmt.Errorf("the peer's public key is invalid: %w", err)
	}
	shared := new([keyBytes]byte)
	box.Precompute(shared, (*[keyBytes]byte)(&peer), (*[keyBytes]byte)(&k))
	return shared, nil
}

// Z85 returns the key as the 40 characters that ZeroMQ programs exchange.
func (k Key) Z85() string {
	text := make([]byte, keyDigits)
	for group := range keyBytes / groupBytes {
		value := binary.BigEndian.Uint32(k[group*groupBytes:])
		for digit := groupDigits - 1; digit >= 0; digit-- {
			text[group*groupDigits+digit] = z85Digits[value%85]
			value /= 85
		}
	}
	return string(text)
}

// ParseKey reverses Z85. It ignores the byte order mark and white space that a key has when it is read from a file.
// Its errors do not quote the key, which may be secret.
func ParseKey(text string) (Key, error) {
	text = strings.TrimSpace(strings.TrimPrefix(text, "\uFEFF"))
	var k Key
	if len(text) != keyDigits {
		return k, fmt.Errorf("it has %d characters; a key is %d characters of Z85", len(text), keyDigits)
	}
	for group := range keyBytes / groupBytes {
		var value uint64
		for at := group * groupDigits; at < (group+1)*groupDigits; at++ {
			digit := strings.IndexByte(z85Digits, text[at])
			if digit < 0 {
				return k, fmt.Errorf("character %d is not Z85", at+1)
			}
			value = value*85 + uint64(digit)
		}
		if value > math.MaxUint32 {
			return k, errors.New("it is not valid Z85")
		}
		binary.BigEndian.PutUint32(k[group*groupBytes:], uint32(value))
	}
	return k, nil
}
