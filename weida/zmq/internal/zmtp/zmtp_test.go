package zmtp

import (
	"bytes"
	"encoding/hex"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"
)

// The example of RFC 32, four times.
func TestKeysAreZ85(t *testing.T) {
	text := strings.Repeat("HelloWorld", 4)
	key, err := ParseKey(text)
	if err != nil || hex.EncodeToString(key[:]) != strings.Repeat("864fd26fb559f75b", 4) || key.Z85() != text {
		t.Errorf("got %x, %v", key, err)
	}
	if _, err := ParseKey(strings.Repeat("#", 40)); err == nil {
		t.Error("accepted digits that overflow")
	}
}

// channel is one end of a handshake. It passes each command that it writes through tamper.
type channel struct {
	in, out chan Command
	tamper  func(Command) Command
}

func (c channel) WriteCommand(command Command) error {
	c.out <- c.tamper(command)
	return nil
}

func (c channel) ReadCommand() (Command, error) {
	command, ok := <-c.in
	if !ok {
		return command, io.EOF
	}
	return command, nil
}

// shakeCurve returns the ciphers of the client and the server.
func shakeCurve(tamper func(Command) Command) (client, server *Cipher, err error) {
	clientKey, serverKey := NewSecretKey(), NewSecretKey()
	up, down := make(chan Command, 2), make(chan Command, 2)
	clientErr := make(chan error)
	go func() {
		h := Handshake{Channel: channel{down, up, tamper}, Admit: func(Peer) error { return nil }}
		var err error
		client, err = h.CurveClient(serverKey.Public(), clientKey)
		close(up)
		clientErr <- err
	}()
	h := Handshake{Channel: channel{up, down, tamper}, Admit: func(p Peer) error {
		if p.Key != clientKey.Public() {
			panic("the server learned the wrong key")
		}
		return nil
	}}
	server, err = h.CurveServer(serverKey)
	close(down)
	err = errors.Join(err, <-clientErr)
	return client, server, err
}

func FuzzAChangedCurveHandshakeFails(f *testing.F) {
	names := []string{hello, welcome, initiate, ready}
	for name := range names {
		for _, at := range []uint{0, 20, 80, 100, 110, 150} {
			f.Add(uint(name), at, false)
			f.Add(uint(name), at, true)
		}
	}
	f.Fuzz(func(t *testing.T, name, at uint, truncates bool) {
		_, _, err := shakeCurve(func(c Command) Command {
			if c.Name != names[name%4] {
				return c
			}
			at := at % uint(len(c.Data))
			if isPadding := c.Name == hello && at >= 2 && at < helloKeyAt; isPadding || truncates {
				c.Data = c.Data[:at]
			} else {
				c.Data[at] ^= 1
			}
			return c
		})
		if err == nil {
			t.Error("the handshake succeeded")
		}
	})
}

func TestAClientCannotClaimAnotherKey(t *testing.T) {
	server, transient, clientTransient := NewSecretKey().Public(), NewSecretKey(), NewSecretKey().Public()
	owner, impostor := NewSecretKey(), NewSecretKey()
	check := func(claimed, signer, vouchedServer Key) error {
		shared, err := signer.share(transient.Public())
		if err != nil {
			t.Fatal(err)
		}
		vouch := seal(nil, vouchNonce, randomBytes(16), slices.Concat(clientTransient[:], vouchedServer[:]), shared)
		_, _, err = checkVouch(slices.Concat(claimed[:], vouch), transient, clientTransient, server)
		return err
	}
	if err := check(owner.Public(), owner, server); err != nil {
		t.Fatal(err)
	}
	if check(owner.Public(), impostor, server) == nil || check(owner.Public(), owner, impostor.Public()) == nil {
		t.Error("accepted a vouch by another client, or for another server")
	}
	if _, err := transient.share(Key{}); err == nil {
		t.Error("accepted a public key whose shared secret everyone knows")
	}
}

func TestAnEncryptedFrameOpensOnceAndInOneDirection(t *testing.T) {
	client, server, err := shakeCurve(func(c Command) Command { return c })
	if err != nil {
		t.Fatal(err)
	}
	sealed, err := client.SealFrames(nil, AppendMessage(nil, nil, [][]byte{[]byte("secret")}))
	if err != nil || bytes.Contains(sealed, []byte("secret")) {
		t.Fatalf("sealed %q, %v", sealed, err)
	}
	message := sealed[ShortHeaderBytes:]
	for at := range message {
		changed := slices.Clone(message)
		changed[at] ^= 1
		_, _, changedErr := server.OpenFrame(changed)
		_, _, cutErr := server.OpenFrame(message[:at])
		if changedErr == nil || cutErr == nil {
			t.Errorf("opened a frame that was changed or cut at byte %d", at)
		}
	}
	if _, _, err := client.OpenFrame(message); err == nil {
		t.Error("the client opened its own frame")
	}
	if _, body, err := server.OpenFrame(message); string(body) != "secret" {
		t.Errorf("got %q, %v", body, err)
	}
	if _, _, err := server.OpenFrame(message); err == nil {
		t.Error("opened a replay")
	}
}

func FuzzWhatIsDecodedEncodesToTheSame(f *testing.F) {
	f.Add(Greeting{3, 1, Curve, true}.Encode())
	f.Add(Command{ready, Metadata{"DEALER", "me"}.encode()}.Append(nil))
	f.Add(NewPing().Append(nil))
	f.Add(AppendMessage(nil, [][]byte{nil}, [][]byte{make([]byte, 256)}))
	f.Fuzz(func(t *testing.T, input []byte) {
		if g, complete, _ := ParseGreeting(input); complete {
			if again, _, _ := ParseGreeting(g.Encode()); again != g {
				t.Errorf("the greeting %v became %v", g, again)
			}
		}
		h, body, _, err := CutFrame(input)
		if err != nil {
			return
		}
		if again, _ := ParseHeader(h.Append(nil)); again != h {
			t.Errorf("the header %v became %v", h, again)
		}
		c, err := ParseCommand(body)
		if err != nil {
			return
		}
		_, body, _, _ = CutFrame(c.Append(nil))
		if again, _ := ParseCommand(body); again.Name != c.Name || !bytes.Equal(again.Data, c.Data) {
			t.Errorf("the command %q became %q", c, again)
		}
		if pong, _, _ := AnswerPing(c); len(pong.Data) > maxContextBytes {
			t.Errorf("a PONG has %d bytes", len(pong.Data))
		}
		if m, err := parseMetadata(c.Data); err == nil {
			if again, _ := parseMetadata(m.encode()); again != m {
				t.Errorf("the metadata %q became %q", m, again)
			}
		}
	})
}
