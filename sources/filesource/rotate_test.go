package filesource

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/sources"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// recorder is a log that counts how often each record was stored.
type recorder struct {
	sources.Log
	mu      sync.Mutex
	times   map[string]int
	order   []string
	updated chan struct{} // closed and replaced when records were stored
}

func newRecorder(t testing.TB) *recorder {
	t.Helper()
	log, err := wab.Open("", wab.Options{FS: vfstest.NewDisk(), SegmentBytes: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { log.Close() }) // the disk is in memory
	return recorderOf(log.Writable()[0])
}

func recorderOf(log sources.Log) *recorder {
	return &recorder{Log: log, times: map[string]int{}, updated: make(chan struct{})}
}

func (b *recorder) AppendNumbered(
	n wab.Numbering, from record.Source, d record.Durability, payloads ...[]byte,
) (wab.Receipt, error) {
	t, err := b.Log.AppendNumbered(n, from, d, payloads...)
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, p := range payloads {
		b.times[string(p)]++
		b.order = append(b.order, string(p))
	}
	close(b.updated)
	b.updated = make(chan struct{})
	return t, err
}

// await waits until all records are stored.
func (b *recorder) await(t *testing.T, want ...string) {
	t.Helper()
	for _, text := range want {
		b.mu.Lock()
		for b.times[text] == 0 {
			updated := b.updated
			b.mu.Unlock()
			select {
			case <-updated:
			case <-time.After(time.Minute):
				t.Fatalf("%q is missing", text)
			}
			b.mu.Lock()
		}
		b.mu.Unlock()
	}
}

// rig is a directory of files and a source that can be started and stopped.
type rig struct {
	t        testing.TB
	dir      string
	set      Options
	recorder *recorder
	stop     func()
}

func newRig(t testing.TB, o Options) *rig {
	r := &rig{t: t, dir: t.TempDir(), recorder: newRecorder(t), set: o, stop: func() {}}
	r.set.State = filepath.Join(t.TempDir(), "state")
	r.set.interval, r.set.lostAfter = time.Millisecond, 100*time.Millisecond
	for i, p := range r.set.Paths {
		r.set.Paths[i] = filepath.Join(r.dir, p)
	}
	t.Cleanup(func() { r.stop() })
	return r
}

func (r *rig) start() {
	r.t.Helper()
	s, err := New(r.set, r.recorder)
	if err != nil {
		r.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error)
	go func() { ended <- s.Run(ctx) }()
	r.stop = func() {
		r.stop = func() {}
		cancel()
		if err := <-ended; err != nil {
			r.t.Errorf("Run: %v", err)
		}
	}
}

func (r *rig) write(name, text string) {
	r.t.Helper()
	out, err := os.OpenFile(filepath.Join(r.dir, name), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		r.t.Fatal(err)
	}
	defer out.Close() // the write reports errors
	if _, err := io.WriteString(out, text); err != nil {
		r.t.Fatal(err)
	}
}

// rotate renumbers the old files and moves name to name.1, by renaming or by copytruncate.
func (r *rig) rotate(name string, byCopy bool) {
	r.t.Helper()
	path := filepath.Join(r.dir, name)
	last := 1
	for ; exists(fmt.Sprint(path, ".", last)); last++ {
	}
	for ; last > 1; last-- {
		r.must(os.Rename(fmt.Sprint(path, ".", last-1), fmt.Sprint(path, ".", last)))
	}
	if !byCopy {
		r.must(os.Rename(path, path+".1"))
		return
	}
	text, err := os.ReadFile(path)
	r.must(err)
	r.must(os.WriteFile(path+".1", text, 0o600))
	r.must(os.Truncate(path, 0))
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

func (r *rig) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

// Stops the source and rotates the file at random, both while the source runs and while it is
// stopped.
func TestNoLineIsLostUnderRandomRotation(t *testing.T) {
	for seed := range uint64(5) {
		for _, pattern := range []string{"app.log", "app.log*"} {
			t.Run(fmt.Sprint(pattern, " seed ", seed), func(t *testing.T) {
				t.Parallel()
				random := rand.New(rand.NewPCG(seed, 0))
				r := newRig(t, Options{Paths: []string{pattern}})
				var want []string
				r.write("app.log", "")
				r.start()
				running := true
				for range 100 {
					switch random.IntN(8) {
					case 0, 1:
						if running = !running; running {
							r.start()
						} else {
							r.stop()
						}
					case 2:
						r.rotate("app.log", random.IntN(2) == 0)
						r.write("app.log", "")
					case 3:
						if running && len(want) > 0 { // let the source catch up
							r.recorder.await(t, want[len(want)-1])
						}
					default:
						for range random.IntN(40) {
							line := fmt.Sprintf("line %d %s", len(want), strings.Repeat("x", random.IntN(100)))
							want = append(want, line)
							half := random.IntN(len(line))
							r.write("app.log", line[:half])
							r.write("app.log", line[half:]+"\n")
						}
					}
				}
				if !running {
					r.start()
				}
				r.recorder.await(t, want...)
				r.stop()
				known := map[string]bool{}
				for _, line := range want {
					known[line] = true
				}
				again := -len(want)
				for _, line := range r.recorder.order {
					again++
					if !known[line] {
						t.Errorf("%q was stored and never written", line)
					}
				}
				t.Logf("%d lines, %d stored again", len(want), again)
			})
		}
	}
}

// Starts the source while old files are being renamed, so that a scan may miss a file under both
// its names.
func TestNothingIsMissedWhileFilesAreRenamed(t *testing.T) {
	const files = 100
	for round := range testtier.Size(1, 10) {
		r := newRig(t, Options{Paths: []string{"app.log"}})
		r.write("app.log", "")
		earlier := time.Now().Add(-time.Minute)
		state, err := json.Marshal(stateFile{Looked: earlier})
		r.must(err)
		r.must(os.WriteFile(r.set.State, state, 0o600))
		var want []string
		for n := range files {
			want = append(want, fmt.Sprint("round ", round, " line ", n))
			r.write("app.log", want[n]+"\n")
			r.must(os.Chtimes(filepath.Join(r.dir, "app.log"), time.Time{}, earlier.Add(30*time.Second)))
			r.rotate("app.log", false)
			r.write("app.log", "")
		}
		began, renamed := make(chan struct{}), make(chan struct{})
		go func() {
			defer close(renamed)
			for i := range 30 {
				r.rotate("app.log", false)
				r.write("app.log", "")
				if i == 0 {
					close(began)
				}
			}
		}()
		<-began
		r.start()
		<-renamed
		r.recorder.await(t, want...)
		r.stop()
	}
}

// rotatedEarlier returns a source that was stopped for a minute, during which app.log was written
// and rotated.
func rotatedEarlier(t *testing.T) (*rig, *Source, time.Time) {
	r := newRig(t, Options{Paths: []string{"app.log"}})
	now := time.Now()
	state, err := json.Marshal(stateFile{Looked: now.Add(-time.Minute)})
	r.must(err)
	r.must(os.WriteFile(r.set.State, state, 0o600))
	r.write("app.log", "old\n")
	r.must(os.Chtimes(filepath.Join(r.dir, "app.log"), time.Time{}, now.Add(-30*time.Second)))
	r.rotate("app.log", false)
	s, err := New(r.set, r.recorder)
	r.must(err)
	return r, s, now
}

// Some programs do not create the new file until they have something to write.
func TestARotatedFileIsReadWithoutASuccessor(t *testing.T) {
	r, s, now := rotatedEarlier(t)
	s.scan(now.Add(time.Minute))
	r.write("app.log", "")
	s.scan(now.Add(2 * time.Minute))
	s.readActive(t.Context(), now)
	r.recorder.await(t, "old")
}

// A file is found, renamed before it is opened, and then missed by the next scan.
func TestAFileIsNotForgottenWhileFilesAreRenamed(t *testing.T) {
	r, s, now := rotatedEarlier(t)
	r.write("app.log", "")
	now = now.Add(time.Minute)
	s.scan(now) // a scan without concurrent renames
	away := filepath.Join(t.TempDir(), "away")
	r.must(os.Rename(filepath.Join(r.dir, "app.log.1"), away))
	s.readActive(t.Context(), now)
	s.scan(now)
	r.must(os.Rename(away, filepath.Join(r.dir, "app.log.2")))
	s.scan(now)
	s.readActive(t.Context(), now)
	r.recorder.await(t, "old")
}
