package segment_test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/weir-agent/weir/internal/storage/segment"
)

var (
	oneKey     = bytes.Repeat([]byte{1}, segment.KeyBytes)
	anotherKey = bytes.Repeat([]byte{2}, segment.KeyBytes)
)

func codec(t testing.TB, compress bool, keys ...[]byte) *segment.Codec {
	t.Helper()
	c, err := segment.NewCodec(compress, keys...)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// codecs returns every combination of compression and encryption.
func codecs(t testing.TB) map[string]*segment.Codec {
	return map[string]*segment.Codec{
		"plain": nil, "compressed": codec(t, true), "encrypted": codec(t, false, oneKey),
		"both": codec(t, true, oneKey),
	}
}

// writeGroups returns a segment file with groups of these sizes, and the payloads in it.
func writeGroups(c *segment.Codec, nonce uint64, groups ...int) (file []byte, payloads []string) {
	file = segment.AppendHeader(nil, segment.Header{
		Run: 1, Number: 1, Nonce: nonce, Created: 1,
		Extended: c.Packs(),
	})
	index := uint64(1)
	for _, n := range groups {
		g := segment.Group{Codec: c}
		g.Reset(nonce, index)
		for range n {
			p := fmt.Sprintf("record %d %s", index, strings.Repeat("words that repeat ", 20))
			g.Add([]byte(p))
			payloads = append(payloads, p)
			index++
		}
		most := g.Bytes()
		b := g.Seal(int64(len(file)), segment.HeaderBytes, 7)
		if int64(len(b)) > most {
			panic(fmt.Sprintf("a group of %d bytes announced %d", len(b), most))
		}
		file = append(file, b...)
	}
	return file, payloads
}

// readGroups returns the payloads in file, the number of lost records, and the error text if a key
// is missing.
func readGroups(file []byte, nonce uint64, c *segment.Codec) (payloads []string, lost uint64, locked string) {
	sc := segment.NewScanner(nonce, segment.HeaderBytes, 1, int64(len(file)))
	sc.Codec = c
	for have := int64(0); ; {
		it, need := sc.Next(file[sc.Offset():max(sc.Offset(), min(have, int64(len(file))))])
		switch {
		case need > 0:
			have = sc.Offset() + int64(need)
		case it.Kind == segment.Record:
			payloads = append(payloads, string(it.Payload))
			n, run := sc.Run(file[min(sc.Offset(), int64(len(file))):], 3, 1<<20)
			for range n {
				var p []byte
				p, run = segment.NextPayload(run)
				payloads = append(payloads, string(p))
			}
		case it.Kind == segment.Damage:
			lost += it.Lost
		case it.Kind == segment.Locked:
			return payloads, lost, it.Reason
		default:
			return payloads, lost, ""
		}
	}
}

func TestPackedGroupsReadBack(t *testing.T) {
	nonce := segment.MakeNonce(5, 1, 1)
	for name, c := range codecs(t) {
		t.Run(name, func(t *testing.T) {
			file, want := writeGroups(c, nonce, 1, 50, 2, 300)
			got, lost, locked := readGroups(file, nonce, c)
			if strings.Join(got, "\n") != strings.Join(want, "\n") || lost > 0 || locked != "" {
				t.Errorf("got %d records, %d lost, %q, want %d", len(got), lost, locked, len(want))
			}
			if plain := bytes.Contains(file, []byte("words that repeat")); plain != (name == "plain" ||
				name == "compressed") {
				t.Errorf("the text of the records is in the file: %v", plain)
			}
			if plain, _ := writeGroups(nil, nonce, 1, 50, 2, 300); (name == "compressed" || name == "both") &&
				4*len(file) > len(plain) {
				t.Errorf("%d bytes were packed into %d", len(plain), len(file))
			}
		})
	}
}

// TestDamageCostsOnePackedGroup flips one bit at a time, at many offsets.
func TestDamageCostsOnePackedGroup(t *testing.T) {
	nonce := segment.MakeNonce(5, 1, 1)
	for name, c := range codecs(t) {
		t.Run(name, func(t *testing.T) {
			file, all := writeGroups(c, nonce, 20, 30, 40)
			for at := segment.HeaderBytes; at < len(file)-8; at += 37 {
				damaged := bytes.Clone(file)
				damaged[at] ^= 1 << (at % 8)
				got, lost, locked := readGroups(damaged, nonce, c)
				if locked != "" || len(got)+int(lost) != len(all) && len(got) < 50 || lost > 40 {
					t.Fatalf("byte %d of %d: got %d records and %d lost, %q; want at most one group missing", at,
						len(file), len(got), lost, locked)
				}
				for _, p := range got {
					if !strings.HasPrefix(p, "record ") {
						t.Fatalf("byte %d: got a record that was never written: %.40q", at, p)
					}
				}
			}
		})
	}
}

func TestMissingKeyIsNotDamage(t *testing.T) {
	nonce := segment.MakeNonce(5, 1, 1)
	file, want := writeGroups(codec(t, true, oneKey), nonce, 10, 10)
	for _, c := range []*segment.Codec{nil, codec(t, true, anotherKey)} {
		if got, lost, locked := readGroups(file, nonce, c); len(got) > 0 || lost > 0 ||
			!strings.Contains(locked, "not configured") {
			t.Errorf("got %d records, %d lost, %q, want a missing key", len(got), lost, locked)
		}
	}
	// After a key rotation the old key still decrypts.
	if got, _, locked := readGroups(file, nonce, codec(t, false, anotherKey, oneKey)); len(got) != len(want) {
		t.Errorf("got %d records, %q, want %d with the old key listed second", len(got), locked, len(want))
	}
}

// Identical records must not produce identical ciphertext.
func TestEqualRecordsAreEncryptedDifferently(t *testing.T) {
	c := codec(t, false, oneKey)
	seen := map[string]bool{}
	for number := range uint64(20) {
		nonce := segment.MakeNonce(number, 1, number)
		var g segment.Group
		g.Codec = c
		g.Reset(nonce, 1)
		g.Add([]byte("the same"))
		b := g.Seal(segment.HeaderBytes, 0, 1)
		seen[string(b[segment.GroupHeaderBytes+24:])] = true
	}
	if len(seen) != 20 {
		t.Errorf("20 equal records were encrypted in %d ways", len(seen))
	}
}

func TestShortKeyIsRefused(t *testing.T) {
	if _, err := segment.NewCodec(false, []byte("short")); err == nil || !strings.Contains(err.Error(), "5 bytes") {
		t.Errorf("got %v, want an error that includes the length", err)
	}
}
