package zmtp

import (
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"golang.org/x/crypto/nacl/box"
)

// The layout of CURVE's commands. RFC 26 calls the permanent keys C and S, and a connection's own keys C' and S'.
const (
	shortNonceBytes = 8  // a counter
	longNonceBytes  = 16 // random
	cookieBytes     = 96
	signatureBytes  = 64 // zeros, in HELLO's box
	vouchBytes      = longNonceBytes + 2*keyBytes + box.Overhead

	helloKeyAt = 2 + 72 // after the version, and padding that makes HELLO longer than WELCOME
	helloBytes = helloKeyAt + keyBytes + shortNonceBytes + signatureBytes + box.Overhead
)

// The prefixes that complete the nonces.
const (
	helloNonce    = "CurveZMQHELLO---"
	welcomeNonce  = "WELCOME-"
	vouchNonce    = "VOUCH---"
	initiateNonce = "CurveZMQINITIATE"
	readyNonce    = "CurveZMQREADY---"
	clientNonce   = "CurveZMQMESSAGEC"
	serverNonce   = "CurveZMQMESSAGES"
)

// CurveClient authenticates a server by its public key, and proves that it has the secret key.
func (h *Handshake) CurveClient(server, secret Key) (*Cipher, error) {
	transient := NewSecretKey()
	transientPublic := transient.Public()
	withServer, err := transient.share(server)
	if err != nil {
		return nil, err
	}
	const helloCount = 1
	data := make([]byte, helloKeyAt, helloBytes)
	data[0] = 1 // version 1.0
	data = append(data, transientPublic[:]...)
	data = seal(data, helloNonce, shortNonce(helloCount), make([]byte, signatureBytes), withServer)
	answer, err := h.ask(Command{hello, data}, welcome)
	if err != nil {
		return nil, fmt.Errorf("%w (a CURVE server does not answer if the client has the wrong server key)", err)
	}

	content, ok := open(welcomeNonce, answer, withServer)
	if !ok || len(content) != keyBytes+cookieBytes {
		return nil, errors.New("the peer's WELCOME was not made with the server's key")
	}
	serverTransient, cookie := Key(content), content[keyBytes:]
	session, err := transient.share(serverTransient)
	if err != nil {
		return nil, err
	}
	vouching, err := secret.share(serverTransient)
	if err != nil {
		return nil, err
	}

	c := &Cipher{key: session, sendPrefix: clientNonce, receivePrefix: serverNonce, sent: helloCount}
	public := secret.Public()
	vouch := seal(nil, vouchNonce, randomBytes(longNonceBytes), slices.Concat(transientPublic[:], server[:]), vouching)
	data = c.seal(slices.Clone(cookie), initiateNonce, slices.Concat(public[:], vouch, h.Local.encode()))
	answer, err = h.ask(Command{initiate, data}, ready)
	if err != nil {
		return nil, err
	}
	metadata, err := c.open(readyNonce, answer)
	if err != nil {
		return nil, err
	}
	return c, h.admitServer(metadata)
}

// CurveServer proves that it has the secret key, and learns the client's public key.
func (h *Handshake) CurveServer(secret Key) (*Cipher, error) {
	data, err := h.expect(hello)
	if err != nil {
		return nil, err
	}
	if len(data) != helloBytes || data[0] != 1 || data[1] != 0 {
		return nil, errors.New("the peer's HELLO is not CurveZMQ 1.0")
	}
	clientTransient, signature := Key(data[helloKeyAt:]), data[helloKeyAt+keyBytes:]
	withClient, err := secret.share(clientTransient)
	if err != nil {
		return nil, err
	}
	if _, ok := open(helloNonce, signature, withClient); !ok {
		return nil, errors.New("the peer's HELLO is for another server key; give the client this server's public key")
	}

	// The RFC's server hides its state in the cookie, which is opaque to the client. This one keeps the state for
	// the limited time of a handshake, so its cookie only has to be unpredictable.
	cookie := randomBytes(cookieBytes)
	transient := NewSecretKey()
	transientPublic := transient.Public()
	data = seal(nil, welcomeNonce, randomBytes(longNonceBytes), slices.Concat(transientPublic[:], cookie), withClient)
	answer, err := h.ask(Command{welcome, data}, initiate)
	if err != nil {
		return nil, err
	}
	answer, hasCookie := bytes.CutPrefix(answer, cookie)
	if !hasCookie {
		return nil, errors.New("the peer's INITIATE has the wrong cookie")
	}

	session, err := transient.share(clientTransient)
	if err != nil {
		return nil, err
	}
	c := &Cipher{key: session, sendPrefix: serverNonce, receivePrefix: clientNonce}
	c.received = binary.BigEndian.Uint64(signature)
	content, err := c.open(initiateNonce, answer)
	if err != nil {
		return nil, err
	}
	client, metadata, err := checkVouch(content, transient, clientTransient, secret.Public())
	if err != nil {
		return nil, err
	}
	if err := h.admitClient(Peer{Key: client}, metadata); err != nil {
		return nil, err
	}
	return c, h.Channel.WriteCommand(Command{ready, c.seal(nil, readyNonce, h.Local.encode())})
}

// checkVouch takes the content of INITIATE's box. It returns the client's permanent key if the owner of that key
// has vouched for this connection to this server.
func checkVouch(content []byte, transient, clientTransient, server Key) (client Key, metadata []byte, err error) {
	if len(content) < keyBytes+vouchBytes {
		return client, nil, errors.New("the peer's INITIATE is too short")
	}
	client = Key(content)
	vouching, err := transient.share(client)
	if err != nil {
		return client, nil, err
	}
	vouched, ok := open(vouchNonce, content[keyBytes:keyBytes+vouchBytes], vouching)
	if !ok || !bytes.Equal(vouched, slices.Concat(clientTransient[:], server[:])) {
		return client, nil, errors.New("the peer does not have the secret key for the public key that it sent")
	}
	return client, content[keyBytes+vouchBytes:], nil
}

// seal appends the sent part of a nonce, and then a box, to b.
func seal(b []byte, prefix string, suffix, content []byte, shared *[keyBytes]byte) []byte {
	var nonce [24]byte
	copy(nonce[:], prefix)
	copy(nonce[len(prefix):], suffix)
	b = append(b, suffix...)
	return box.SealAfterPrecomputation(b, content, &nonce, shared)
}

// open reverses seal.
func open(prefix string, sealed []byte, shared *[keyBytes]byte) (content []byte, ok bool) {
	var nonce [24]byte
	copy(nonce[:], prefix)
	suffixBytes := copy(nonce[len(prefix):], sealed)
	return box.OpenAfterPrecomputation(nil, sealed[suffixBytes:], &nonce, shared)
}

func shortNonce(count uint64) []byte {
	return binary.BigEndian.AppendUint64(make([]byte, 0, shortNonceBytes), count)
}

func randomBytes(n int) []byte {
	b := make([]byte, n)
	rand.Read(b)
	return b
}
