package sinktest

import (
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab/record"
)

// Long skips the test unless it runs under make sinks-test.
func Long(t testing.TB) {
	t.Helper()
	if os.Getenv("SINKS") != "all" {
		t.Skip("takes long or needs more servers: make sinks-test")
	}
}

// Hostile returns payloads that break careless quoting and conversion. They are the same on each
// call.
func Hostile() []string {
	special := []string{"'", `"`, `\`, "`", "\x00", "\n", "\r\n", "\x1a", " ", "?", "$1", "%s", "{{.}}", ",", "}"}
	// The first and last character of each length, and some whose last byte leads a pair in GBK.
	characters := []string{
		"\x7f", "\u0080", "\u07ff", "\u0800", "\ud7ff", "\ue000", "\ufeff", "\ufffd", "\uffff", "\U00010000",
		"\U0010ffff", "\u2028", "ë", "中",
	}
	broken := []string{"\x80", "\xbf", "\xc0\xaf", "\xe4", "\xe4\xb8", "\xed\xa0\x80", "\xf0\x9f\x98", "\xff"}
	all := []string{
		"NULL", `\N`, `\x41`, "007", "\r\nPUB a 1\r\nx",
		`中'),(0x78,0x78)#`, `'); DROP TABLE weir_records; --`,
	}
	all = append(all, special...)
	for _, c := range append(characters, broken...) {
		all = append(all, c, c+"'", c+`\`, c+`"`, `\`+c)
	}
	parts, random := append(append(special, characters...), "a", "\xff"), rand.New(rand.NewPCG(1, 1))
	for range 200 {
		var b strings.Builder
		for range 1 + random.IntN(8) {
			b.WriteString(parts[random.IntN(len(parts))])
		}
		all = append(all, b.String())
	}
	for _, n := range []int{255, 256, 65535, 65536} {
		all = append(all, strings.Repeat(`\`, n), strings.Repeat("a", n-1)+"中")
	}
	return all
}

// WantIntact delivers Hostile and more, and checks that stored then returns exactly the delivered
// records. The sink may reject only the payloads for which fits is false; a nil fits allows none.
func WantIntact(t *testing.T, s sinks.Sink, stored func() []Stored, fits func(payload string) bool, more ...string) {
	t.Helper()
	var delivered sinks.Batch
	var send func(records []record.Record)
	send = func(records []record.Record) {
		var again []record.Record
		for i, o := range s.Deliver(t.Context(), sinks.Batch{Records: records, Key: record.BatchKey(records)}) {
			switch payload := string(records[i].Payload); {
			case o.Verdict == sinks.Delivered:
				delivered.Records = append(delivered.Records, records[i])
			case o.Verdict != sinks.Reject && o.Verdict != sinks.Split:
				t.Fatalf("%.40q: %+v", payload, o)
			case !o.Isolated && len(records) > 1:
				again = append(again, records[i])
			case fits == nil || fits(payload):
				t.Errorf("%.40q is rejected: %s", payload, o.Reason)
			}
		}
		if half := len(again) / 2; len(again) > 0 {
			send(again[:half])
			send(again[half:])
		}
	}
	all := BatchOf(append(Hostile(), more...)...).Records
	send(all)
	t.Logf("hostile payloads: %d rejected", len(all)-len(delivered.Records))
	wantDeliveredIsStored(t, stored(), delivered)
}

// WantStoredAfterLostAnswers loses the server's first answer to a batch, then its second answer to
// another, and so on, and resends each batch. Then it calls fail, which crashes the server or fails
// it over, and checks that stored returns every delivered record. s connects through p.
func WantStoredAfterLostAnswers(t *testing.T, s sinks.Sink, p *Proxy, fail func(), stored func() []Stored) {
	t.Helper()
	var delivered sinks.Batch
	deliver := func() {
		b := BatchAt(1+len(delivered.Records), "a", "b", "c")
		DeliverAll(t, s, b)
		delivered.Records = append(delivered.Records, b.Records...)
	}
	deliver() // connects
	const maxAnswers = 8
	for n := int64(1); n <= maxAnswers; n++ {
		p.loseIn.Store(n)
		deliver()
		if p.loseIn.Swap(0) > 0 {
			if n == 1 {
				t.Error("no answer passed the proxy")
			}
			break
		}
	}
	fail()
	wantDeliveredIsStored(t, stored(), delivered)
}

// WantPatience checks that a record of 16 MiB arrives in one attempt over a link on which it takes
// several times the sink's timeout. open returns a sink with that timeout, which connects through p.
func WantPatience(t *testing.T, p *Proxy, open func(timeout time.Duration) sinks.Sink, stored func() []Stored) {
	t.Helper()
	Long(t)
	const size, seconds = 16 << 20, 24
	p.rate.Store(size / seconds)
	defer p.rate.Store(0)
	b := BatchOf(noise(size, 0))
	wantAll(t, open(4*time.Second).Deliver(t.Context(), b), b, sinks.Delivered)
	p.rate.Store(0)
	wantDeliveredIsStored(t, stored(), b)
}

// noise returns bytes that do not compress.
func noise(size, seed int) string {
	b := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{byte(seed), byte(seed >> 8)}).Read(b) // it cannot fail
	return string(b)
}

func wantDeliveredIsStored(t *testing.T, got []Stored, delivered sinks.Batch) {
	t.Helper()
	want, ids, altered := map[string]string{}, map[string]bool{}, 0
	for _, r := range delivered.Records {
		want[r.ID.String()] = string(r.Payload)
	}
	for _, r := range got {
		if ids[r.ID] = true; want[r.ID] != r.Payload {
			altered++
		}
	}
	t.Logf("delivered %d, stored %d, altered %d", len(want), len(ids), altered)
	WantStored(t, got, delivered)
}

// WantStoredWhenFull delivers records of size bytes until the server is full, and resends the refused
// ones. It checks that none is rejected, and that stored returns exactly the delivered ones.
func WantStoredWhenFull(t *testing.T, s sinks.Sink, size int, stored func() []Stored) {
	t.Helper()
	const maxBatches, resends = 200, 3
	var delivered sinks.Batch
	for n := range maxBatches {
		b := BatchAt(1+4*n, noise(size, 4*n), noise(size, 4*n+1), noise(size, 4*n+2), noise(size, 4*n+3))
		for range resends {
			var left []record.Record
			for i, o := range s.Deliver(t.Context(), b) {
				switch o.Verdict {
				case sinks.Delivered:
					delivered.Records = append(delivered.Records, b.Records[i])
				case sinks.Retry, sinks.Hold:
					left = append(left, b.Records[i])
				default:
					t.Fatalf("record %d: %+v", i, o)
				}
			}
			b.Records, b.Key = left, record.BatchKey(left)
		}
		if len(b.Records) > 0 {
			wantDeliveredIsStored(t, stored(), delivered)
			return
		}
	}
	t.Errorf("the server never refused a record: delivered %d, stored %d", len(delivered.Records), len(stored()))
}

// Installed returns the path of a program that make sinks-test installs in the user's cache directory.
// It calls Long.
func Installed(t testing.TB, path string) string {
	t.Helper()
	Long(t)
	cache, err := os.UserCacheDir()
	if err != nil {
		t.Fatal(err)
	}
	return Program(t, filepath.Join(cache, "weir", path), "make sinks-test")
}

// SmallDisk mounts a file system of 8 MiB on the empty directory dir until the test ends. It calls
// Long, and skips the test unless it runs as root.
func SmallDisk(t *testing.T, dir string) {
	t.Helper()
	if Long(t); os.Getuid() != 0 {
		t.Skip("needs root to mount a file system")
	}
	run := func(args ...string) {
		if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
			t.Fatalf("%v: %v\n%s", args, err, out)
		}
	}
	run("mount", "-t", "tmpfs", "-o", "size=8m", "tmpfs", dir)
	t.Cleanup(func() { run("umount", "--lazy", dir) })
}
