package spool_test

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/spool"
	"github.com/weir-agent/weir/wab/record"
)

func filesOf(t *testing.T, dir, pattern string) []string {
	t.Helper()
	names, err := filepath.Glob(filepath.Join(dir, pattern))
	if err != nil || len(names) == 0 {
		t.Fatalf("no file matches %s: %v", pattern, err)
	}
	return names
}

func zeroBlock(t *testing.T, name string, offset int64) {
	t.Helper()
	file, err := os.OpenFile(name, os.O_WRONLY, 0)
	must(t, err)
	_, err = file.WriteAt(make([]byte, 4096), offset)
	must(t, errors.Join(err, file.Close()))
}

func TestALossIsLoggedAndCountedAfterRestarts(t *testing.T) {
	const segments, letters = "shard_00/seg_*.wab.sealed", "deadletter/letters_*"
	reject := func(context.Context, string) error { return sinks.Permanent(errors.New("no")) }
	for name, c := range map[string]struct {
		first func(context.Context, string) error
		harm  func(t *testing.T, dir string)
	}{
		"a zeroed block": {down, func(t *testing.T, dir string) { zeroBlock(t, filesOf(t, dir, segments)[1], 2*4096) }},
		"a cut segment":  {down, func(t *testing.T, dir string) { must(t, os.Truncate(filesOf(t, dir, segments)[2], 8192)) }},
		"a deleted segment": {
			down, func(t *testing.T, dir string) { must(t, os.Remove(filesOf(t, dir, segments)[1])) },
		},
		"damaged dead letters": {reject, func(t *testing.T, dir string) { zeroBlock(t, filesOf(t, dir, letters)[0], 4096) }},
		"deleted dead letters": {reject, func(t *testing.T, dir string) { must(t, os.Remove(filesOf(t, dir, letters)[0])) }},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, dir string) {
				const stored = 90
				for part := range slices.Chunk(numbered(stored), stored/3) {
					q, _ := open(t, dir, &receiver{answer: c.first}, spool.Options{})
					for _, text := range part {
						push(t, q, text)
						time.Sleep(10 * time.Millisecond)
					}
					must(t, q.Close())
				}
				c.harm(t, dir)

				to := &receiver{}
				var first spool.Stats
				for start := range 3 {
					q, out := open(t, dir, to, spool.Options{})
					waitForFailure(t, q, "has lost")
					must(t, q.Close())
					out.Want(t, "level=ERROR", "records are lost")
					if start == 0 {
						first = q.Stats()
					}
					wantStats(t, q, first)
				}
				missing := stored - int64(len(to.accepted)) - first.Dead
				hidesNumber := name == "a cut segment" || name == "a deleted segment"
				if missing == 0 || first.Lost == 0 || !hidesNumber && first.Lost != missing {
					t.Errorf("%d records are missing, and the counts are %+v", missing, first)
				}
			})
		})
	}
}

func TestALossInTheQueueIsCountedOnceAndFreesItsKey(t *testing.T) {
	for name, harm := range map[string]func(t *testing.T, file string){
		"a removed file": func(t *testing.T, file string) { must(t, os.Remove(file)) },
		"a cut file":     func(t *testing.T, file string) { must(t, os.Truncate(file, 600)) },
		"changed bytes": func(t *testing.T, file string) {
			stored, err := os.ReadFile(file)
			must(t, err)
			must(t, os.WriteFile(file, bytes.ReplaceAll(stored, []byte("stuck"), []byte("stock")), 0o600))
		},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, dir string) {
				to := &receiver{answer: func(ctx context.Context, payload string) error {
					if strings.Contains(payload, "stuck") {
						return down(ctx, payload)
					}
					return nil
				}}
				options := spool.Options{OrderKey: "{.key}"}
				q, out := open(t, dir, to, options)
				push(t, q, `{"key":"a","is":"stuck"}`)
				stored := int64(1)
				for i := 0; !strings.Contains(out.String(), "parked") || i < 30; i++ {
					push(t, q, fmt.Sprintf(`{"key":"a","n":%d}`, i))
					push(t, q, fmt.Sprintf(`{"key":"b","n":%d}`, i))
					stored += 2
					time.Sleep(time.Second)
				}
				synctest.Wait()
				harm(t, filesOf(t, dir, "deadletter/letters_*")[0])
				push(t, q, `{"key":"a","is":"last"}`)
				stored++
				time.Sleep(5 * time.Minute)
				synctest.Wait()
				out.Want(t, "level=ERROR", "records are lost")
				running := q.Stats()
				missing := stored - int64(len(to.accepted))
				if running.Lost != missing || name == "changed bytes" && missing != 1 {
					t.Fatalf("%d records are missing, and the counts are %+v", missing, running)
				}
				if last := to.accepted[len(to.accepted)-1]; !strings.Contains(last, "last") {
					t.Errorf("the key has ended on %s", last)
				}
				must(t, q.Close())
				q, _ = open(t, dir, to, options)
				waitForFailure(t, q, "has lost")
				if st := q.Stats(); st.Lost != running.Lost || st.Delivered != running.Delivered {
					t.Errorf("a restart changes %+v to %+v", running, st)
				}
			})
		})
	}
}

func TestARemovedQueueDirectoryIsCountedAndMadeAgain(t *testing.T) {
	inBubble(t, func(t *testing.T, dir string) {
		to := &receiver{answer: func(context.Context, string) error { return sinks.Permanent(errors.New("no")) }}
		q, _ := open(t, dir, to, spool.Options{})
		push(t, q, "first")
		time.Sleep(time.Minute)
		must(t, os.RemoveAll(filepath.Join(dir, "deadletter")))
		push(t, q, "second")
		time.Sleep(time.Minute)
		wantStats(t, q, spool.Stats{Dead: 1, Lost: 1})
		must(t, q.Close())
		q, _ = open(t, dir, to, spool.Options{})
		wantStats(t, q, spool.Stats{Dead: 1, Lost: 1})
	})
}

func TestDamageToAParkedRecordIsLoggedAtOnce(t *testing.T) {
	inBubble(t, func(t *testing.T, dir string) {
		to := &receiver{answer: func(ctx context.Context, payload string) error {
			if payload == "good" {
				return nil
			}
			return down(ctx, payload)
		}}
		q, out := open(t, dir, to, spool.Options{})
		push(t, q, strings.Repeat("x", 20_000))
		for !strings.Contains(out.String(), "parked") {
			push(t, q, "good")
			time.Sleep(time.Second)
		}
		synctest.Wait() // or the queue could see the file while WriteFile has emptied it
		name := filesOf(t, dir, "deadletter/letters_*")[0]
		stored, err := os.ReadFile(name)
		must(t, err)
		must(t, os.WriteFile(name, bytes.ReplaceAll(stored, []byte("xxxx"), []byte("yyyy")), 0o600))
		time.Sleep(10 * time.Minute)
		out.Want(t, "level=ERROR", "a record is corrupt")
	})
}

// serviceDir is the variable that makes the test binary run a service on that directory.
const serviceDir = "SPOOL_TEST_SERVICE"

// runService pushes until it is killed, and prints each ack and each delivery.
func runService(dir string) {
	send := func(_ context.Context, r record.Record) error {
		if r.Index%10 == 0 {
			return errors.New("not in this process")
		}
		_, err := fmt.Printf("sent %s %v\n", r.Payload, r.ID)
		return err
	}
	q, err := spool.Open(dir, sinks.Func(send), spool.Options{MaxBytes: 16 << 20, Logger: slog.New(slog.DiscardHandler)})
	for n := 0; err == nil; n++ {
		payload := fmt.Appendf(nil, "%d-%d", os.Getpid(), n)
		if err = q.Push(context.Background(), payload); err == nil {
			_, err = fmt.Printf("acked %s\n", payload)
		}
	}
	log.Fatal(err)
}

func TestAckedRecordsSurviveSIGKILLWithTheirIDs(t *testing.T) {
	dir := t.TempDir()
	var acked []string
	ids := map[string]string{}
	arrived := func(payload, id string) {
		if before, repeated := ids[payload]; repeated && before != id {
			t.Errorf("%s has the ids %s and %s", payload, before, id)
		}
		ids[payload] = id
	}
	for kill := 1; kill <= 3; kill++ {
		service := exec.CommandContext(t.Context(), os.Args[0])
		service.Env = append(os.Environ(), serviceDir+"="+dir)
		service.Stderr = os.Stderr
		out, err := service.StdoutPipe()
		must(t, err)
		must(t, service.Start())
		for lines := bufio.NewScanner(out); lines.Scan(); {
			words := strings.Fields(lines.Text())
			if words[0] == "sent" {
				arrived(words[1], words[2])
				continue
			}
			acked = append(acked, words[1])
			if len(acked) >= kill*100 {
				_ = service.Process.Kill() // it may be dead already
			}
		}
		if err := service.Wait(); len(acked) < kill*100 {
			t.Fatalf("the service ended by itself: %v", err)
		}
	}
	now := time.Now()
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(now)) // the clock of a bubble begins long before these records
		to := &receiver{}
		q, _ := open(t, dir, to, spool.Options{MaxBytes: 16 << 20})
		wait(t, q)
		for payload, id := range to.ids {
			arrived(payload, id.String())
		}
		if st := q.Stats(); st.Lost > 0 || st.Dead > 0 {
			t.Errorf("Stats = %+v", st)
		}
	})
	for _, payload := range acked {
		if ids[payload] == "" {
			t.Errorf("%s was acked, and never delivered", payload)
		}
	}
}
