package batchhash

import (
	"crypto/sha256"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/weir-agent/weir/wab/record"
)

func randomBytes(n int) []byte {
	b := make([]byte, n)
	rand.NewChaCha8([32]byte{}).Read(b)
	return b
}

// check compares a Batch, and each kernel by itself, with crypto/sha256.
func check(t *testing.T, messages []message) {
	t.Helper()
	want := make([][sha256.Size]byte, len(messages))
	got := make([][sha256.Size]byte, len(messages))
	for i, m := range messages {
		want[i] = sha256.Sum256(slices.Concat(m.head, m.body))
		messages[i].digest = &got[i]
	}
	compare := func(name string) {
		for i, m := range messages {
			if got[i] != want[i] {
				t.Fatalf("%s: message %d of %d, with %d + %d bytes, has the wrong digest",
					name, i, len(messages), len(m.head), len(m.body))
			}
		}
		clear(got)
	}
	for _, k := range supportedKernels() {
		new(lanes).hash(k, messages)
		compare(k.name)
	}
	var b Batch
	for _, m := range messages {
		b.Add(m.digest, m.head, m.body)
	}
	b.Flush()
	compare("Batch")
}

func TestEveryLength(t *testing.T) {
	text := randomBytes(4 * laneBytes)
	for _, head := range []int{0, 1, 55, 64, pieceBytes - 1, pieceBytes, pieceBytes + 1} {
		var messages []message
		for n := range 2 * laneBytes {
			messages = append(messages, message{head: text[n : n+head], body: text[len(text)-n:]})
		}
		check(t, messages)
	}
}

func TestMixedLengths(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	text := randomBytes(1 << 17)
	for count := range maxWaiting + 3 {
		messages := make([]message, count)
		for i := range messages {
			messages[i] = message{head: text[:rng.IntN(100)], body: text[i:][:rng.IntN(1<<rng.IntN(16))]}
		}
		check(t, messages)
	}
}

func FuzzDigests(f *testing.F) {
	f.Add(randomBytes(3000), randomBytes(40))
	f.Fuzz(func(t *testing.T, text, cuts []byte) {
		var messages []message
		for i, cut := range cuts[:min(len(cuts), 2*maxWaiting)] {
			messages = append(messages, message{head: cuts[:i], body: text[len(text)*int(cut)/255:]})
		}
		check(t, messages)
	})
}

func TestIDsAreThoseOfTheWireProtocol(t *testing.T) {
	text := randomBytes(3 * maxWaiting)
	segment := func(i int) string { return strings.Repeat("s", i%256) }
	var b Batch
	for _, count := range []int{1, len(text) - 1, 5} {
		ids := make([]record.ID, count)
		for i := range ids {
			b.AddID(&ids[i], segment(i), uint64(i)<<30, text[i:])
		}
		b.Flush()
		for i, id := range ids {
			if id != record.ComputeID(segment(i), uint64(i)<<30, text[i:]) {
				t.Fatalf("id %d of %d is wrong", i, count)
			}
		}
	}
}

func TestAKernelWithOneWrongLaneIsNoticed(t *testing.T) {
	for _, k := range supportedKernels() {
		if k.miscalculates() {
			t.Errorf("%s is not used", k.name)
		}
		for lane := range k.lanes {
			broken := k
			broken.run = func(digests *[maxLanes][sha256.Size]byte, data *byte, offsets *[maxLanes]int, blocks int) {
				k.run(digests, data, offsets, blocks)
				digests[lane][0]++
			}
			if !broken.miscalculates() {
				t.Errorf("%s is used although lane %d is wrong", k.name, lane)
			}
		}
	}
}

func TestALongMessageDoesNotRunBesideIdleLanes(t *testing.T) {
	short, long := message{body: make([]byte, 100)}, message{body: make([]byte, 1000)}
	messages := []message{short, long, short, short}
	if n := (kernel{breakEven: 3}).selectFrom(messages); n != 3 || messages[3].size() != long.size() {
		t.Errorf("%d are selected, and the last has %d bytes", n, messages[3].size())
	}
	if n := (kernel{breakEven: 4}).selectFrom(messages); n != 0 {
		t.Errorf("%d are selected, which is too few for the kernel", n)
	}
}

func BenchmarkIDs(b *testing.B) {
	const segment = "shard_00/seg_00000001-0123456789abcdef.wab.sealed"
	ids := make([]record.ID, 6*maxLanes)
	for _, size := range []int{256, 25_000} {
		payload := randomBytes(size)
		run := func(name string, hash func()) {
			b.Run(fmt.Sprintf("%d/%s", size, name), func(b *testing.B) {
				for b.Loop() {
					hash()
				}
				b.ReportMetric(float64(b.Elapsed())/float64(b.N*len(ids)), "ns/id")
			})
		}
		var single record.IDHasher
		run("single", func() {
			for i := range ids {
				ids[i] = single.ID(segment, uint64(i), payload)
			}
		})
		var batch Batch
		for _, k := range supportedKernels() {
			run(k.name, func() {
				for i := range ids {
					batch.AddID(&ids[i], segment, uint64(i), payload)
				}
				batch.flushWith([]kernel{k})
			})
		}
	}
}
