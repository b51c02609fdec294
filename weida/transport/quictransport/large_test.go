package quictransport

import (
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"sync"
	"testing"

	"github.com/weir-agent/weir/internal/test/testtier"
)

const (
	largeEnv = "QUICTRANSPORT_LARGE_BYTES"
	// largeRSS is the RSS limit, in KiB, for a process that runs both ends of a 1 GiB stream.
	largeRSS = 64 << 10
)

// TestLargeStream echoes a stream far larger than largeRSS. It uses a subprocess so that other
// tests do not affect the peak RSS. Under the race detector it sends less and skips the memory
// check.
func TestLargeStream(t *testing.T) {
	size := 1 << 30
	race := testtier.Race()
	if race {
		size = 64 << 20
	}
	size = testtier.Size(8<<20, size)
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestLargeStreamAlone$", "-test.count=1")
	cmd.Env = append(os.Environ(), largeEnv+"="+strconv.Itoa(size))
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	m := regexp.MustCompile(`echoed (\d+) bytes, peak RSS (\d+) KiB`).FindSubmatch(out)
	if m == nil {
		t.Fatalf("the subprocess did not report its peak RSS:\n%s", out)
	}
	echoed, _ := strconv.Atoi(string(m[1])) // the regexp matches only digits
	peak, _ := strconv.Atoi(string(m[2]))
	if echoed != size {
		t.Errorf("%d bytes of %d came back", echoed, size)
	}
	if !race && peak > largeRSS {
		t.Errorf("the process took %d KiB, want at most %d", peak, largeRSS)
	}
}

// TestLargeStreamAlone is the subprocess of TestLargeStream.
func TestLargeStreamAlone(t *testing.T) {
	size, err := strconv.Atoi(os.Getenv(largeEnv))
	if err != nil {
		t.Skip("TestLargeStream runs it")
	}
	r := newRig(t, loopback(t), loopback(t), ListenConfig{}, Config{})
	dialled, accepted := r.pair(t)
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() {
		w, r, err := accepted.AcceptBi(t.Context())
		if err != nil {
			t.Error(err)
			return
		}
		if _, err := io.Copy(w, r); err != nil {
			t.Error(err)
		}
		if err := w.CloseWrite(); err != nil {
			t.Error(err)
		}
	})
	w, reader, err := dialled.OpenBi(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	receipt, err := w.Receipt()
	if err != nil {
		t.Fatal(err)
	}
	sent, got := crc32.NewIEEE(), crc32.NewIEEE()
	wg.Go(func() {
		chunk := make([]byte, 256<<10)
		for at := 0; at < size; at += len(chunk) {
			for i := 0; i < len(chunk); i += 509 {
				chunk[i]++
			}
			n := min(len(chunk), size-at)
			_, _ = sent.Write(chunk[:n]) // never fails
			if _, err := w.Write(chunk[:n]); err != nil {
				t.Error(err)
				return
			}
		}
		if err := errors.Join(w.CloseWrite(), receipt.Wait(t.Context())); err != nil {
			t.Error(err)
		}
	})
	echoed, err := io.Copy(got, reader)
	if err != nil {
		t.Fatal(err)
	}
	wg.Wait()
	if sent.Sum32() != got.Sum32() {
		t.Error("the echo differs from the data sent")
	}
	fmt.Printf("echoed %d bytes, peak RSS %d KiB\n", echoed, peakRSS(t))
}

// peakRSS returns the peak resident set size of this process in KiB.
func peakRSS(t *testing.T) int {
	t.Helper()
	status, err := os.ReadFile("/proc/self/status")
	if errors.Is(err, os.ErrNotExist) {
		return 0 // only available on Linux
	} else if err != nil {
		t.Fatal(err)
	}
	m := regexp.MustCompile(`VmHWM:\s+(\d+) kB`).FindSubmatch(status)
	if m == nil {
		t.Fatal("no VmHWM")
	}
	peak, _ := strconv.Atoi(string(m[1])) // the regexp matches only digits
	return peak
}
