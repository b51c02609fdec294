package zmtp

import (
	"bytes"
	"encoding/binary"
	"errors"

	"golang.org/x/crypto/nacl/box"
)

const (
	messagePrefix = "\x07MESSAGE"

	// The flags inside a MESSAGE's box. RFC 26 has only the first; libzmq marks commands with the second.
	boxedMore    = 1
	boxedCommand = 2

	// CipherOverhead is what encryption adds to the body of a frame.
	CipherOverhead = len(messagePrefix) + shortNonceBytes + box.Overhead + 1
)

// Cipher encrypts and decrypts the frames of one CURVE connection. One goroutine may seal while another opens.
type Cipher struct {
	key                       *[keyBytes]byte
	sendPrefix, receivePrefix string
	sent, received            uint64 // the last nonce in each direction
}

// SealFrames takes whole frames in clear, and appends a MESSAGE for each to b.
func (c *Cipher) SealFrames(b, frames []byte) ([]byte, error) {
	var content []byte
	for len(frames) > 0 {
		h, body, rest, err := CutFrame(frames)
		if err != nil {
			return nil, err
		}
		var flags byte
		if h.More {
			flags |= boxedMore
		}
		if h.Command {
			flags |= boxedCommand
		}
		content = append(content[:0], flags)
		content = append(content, body...)

		// libzmq expects a MESSAGE in a frame without the command flag.
		b = Header{Size: h.Size + uint64(CipherOverhead)}.Append(b)
		b = append(b, messagePrefix...)
		b = c.seal(b, c.sendPrefix, content)
		frames = rest
	}
	return b, nil
}

// OpenFrame takes the body of a MESSAGE, and returns the frame in it.
func (c *Cipher) OpenFrame(message []byte) (Header, []byte, error) {
	sealed, isMessage := bytes.CutPrefix(message, []byte(messagePrefix))
	if !isMessage || len(message) < CipherOverhead {
		return Header{}, nil, errors.New("the peer sent a frame that is not encrypted")
	}
	content, err := c.open(c.receivePrefix, sealed)
	if err != nil {
		return Header{}, nil, err
	}
	flags, body := content[0], content[1:]
	h := Header{More: flags&boxedMore != 0, Command: flags&boxedCommand != 0, Size: uint64(len(body))}
	return h, body, nil
}

func (c *Cipher) seal(b []byte, prefix string, content []byte) []byte {
	c.sent++
	return seal(b, prefix, shortNonce(c.sent), content, c.key)
}

func (c *Cipher) open(prefix string, sealed []byte) ([]byte, error) {
	content, ok := open(prefix, sealed, c.key)
	if !ok {
		return nil, errors.New("a frame from the peer cannot be decrypted")
	}
	count := binary.BigEndian.Uint64(sealed)
	if count <= c.received {
		return nil, errors.New("a frame from the peer is a replay")
	}
	c.received = count
	return content, nil
}
