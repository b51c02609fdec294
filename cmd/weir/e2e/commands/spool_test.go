package commands

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/testaddr"
	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/spool"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/wab/vfs"
)

// spooled is a destination for both a spool and the daemon. It rejects records that begin with "dead", and fails for
// those that begin with "stuck" until it is repaired.
type spooled struct {
	t *testing.T

	mu       sync.Mutex
	repaired bool
	ids      map[string]string // by payload
	accepted []string
}

func (s *spooled) take(payload, id string) (status int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if before, ok := s.ids[payload]; ok && before != id {
		s.t.Errorf("%s has the ids %s and %s", payload, before, id)
	}
	s.ids[payload] = id
	switch {
	case s.repaired:
	case strings.HasPrefix(payload, "dead"):
		return http.StatusBadRequest
	case strings.HasPrefix(payload, "stuck"):
		return http.StatusInternalServerError
	}
	s.accepted = append(s.accepted, payload)
	return http.StatusOK
}

func (s *spooled) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	w.WriteHeader(s.take(string(body), strings.Trim(r.Header.Get("Idempotency-Key"), `"`)))
}

func (s *spooled) send(_ context.Context, r record.Record) error {
	switch s.take(string(r.Payload), r.ID.String()) {
	case http.StatusOK:
		return nil
	case http.StatusBadRequest:
		return sinks.Permanent(errors.New("rejected"))
	}
	return errors.New("failed")
}

func (s *spooled) open(dir string) (*spool.Queue, error) {
	return spool.Open(dir, sinks.Func(s.send), spool.Options{MaxBytes: 8 << 20, Logger: slog.New(slog.DiscardHandler)})
}

func (s *spooled) check(err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *spooled) wantOutput(dir, want string, args ...string) {
	s.t.Helper()
	if out, err := weirtest.Run(s.t, dir, args...); err != nil || !strings.Contains(out, want) {
		s.t.Errorf("weir %q: %v, want %q in\n%s", args, err, want, out)
	}
}

// startOn runs the daemon with a configuration in which URL stands for the destination's.
func (s *spooled) startOn(dir, config string) *launchtest.Process {
	endpoint := httptest.NewServer(s)
	s.t.Cleanup(endpoint.Close)
	file := filepath.Join(s.t.TempDir(), "weir.toml")
	weirtest.WriteFile(s.t, file, strings.ReplaceAll(config, "URL", endpoint.URL))
	return weirtest.Start(s.t, dir, "--config", file)
}

const spooledSink = "type = 'http'\n[sink.http]\nurl = 'URL'\n"

func TestTheDaemonTakesOverASpoolAndHandsItBack(t *testing.T) {
	testtier.Extended(t)
	t.Parallel()
	for name, config := range map[string]string{
		"defaults":   "[sink]\n" + spooledSink,
		"layout":     "[wab]\nshards = 3\ncompression = 'zstd'\nretention = '1h'\n[sink]\n" + spooledSink,
		"named sink": "[[sink]]\nname = 'default'\n" + spooledSink,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := filepath.Join(t.TempDir(), "data")
			s := &spooled{t: t, ids: map[string]string{}}
			q, err := s.open(dir)
			s.check(err)
			s.check(q.Push(t.Context(), []byte("dead 1"), []byte("good 1")))
			if err := q.Wait(t.Context()); !errors.Is(err, spool.ErrUndelivered) {
				t.Fatalf("Wait with a dead letter: %v", err)
			}
			s.check(q.Push(t.Context(), []byte("stuck 1")))
			s.wantOutput(dir, "rejected", "deadletter", "list")
			s.wantOutput(dir, "stuck 1", "segment", "dump")
			out, err := weirtest.Run(t, dir, "deadletter", "requeue", "--all")
			if err == nil || !strings.Contains(fmt.Sprint(out, err), "stop that program first") {
				t.Errorf("a requeue while the queue is open: %v\n%s", err, out)
			}
			s.check(q.Close())

			daemon := s.startOn(dir, config)
			if _, err := s.open(dir); !errors.Is(err, vfs.ErrLocked) {
				t.Errorf("Open while the daemon runs: %v", err)
			}
			want := []string{"dead 1", "good 1", "stuck 1", "stuck 2"}
			weirtest.PushText(t, dir, "stuck 2")
			daemon.Await("two parked records", func() bool {
				want = append(want, fmt.Sprint("good after ", len(want))) // a success shows that the others are at fault
				weirtest.PushText(t, dir, want[len(want)-1])
				return weirtest.StatusOf(t, dir).Dead.Parked == 2
			})
			s.wantOutput(dir, "", "drain", "pause")
			weirtest.PushText(t, dir, "backlog")
			daemon.Stop()

			s.repaired = true
			q, err = s.open(dir)
			s.check(err)
			for letter, err := range q.DeadLetters() {
				s.check(err)
				s.check(q.Requeue(t.Context(), letter.ID))
			}
			s.check(q.Wait(t.Context()))
			s.check(q.Close())
			want = append(want, "backlog")
			slices.Sort(want)
			if got := slices.Compact(slices.Sorted(slices.Values(s.accepted))); !slices.Equal(got, want) {
				t.Errorf("accepted %q, want %q", got, want)
			}
			st := q.Stats()
			if st.Dead+st.Lost > 0 || st.Delivered != int64(len(want)) || len(s.accepted) != len(want) {
				t.Errorf("%+v, after %d deliveries of %d records", st, len(s.accepted), len(want))
			}
			s.startOn(dir, config)
			s.wantOutput(dir, "", "drain", "resume")
			s.wantOutput(dir, "everything is delivered", "drain", "wait", "--strict")
		})
	}
}

func TestASpoolLeavesTheRecordsOfAnotherSinkToThatSink(t *testing.T) {
	testtier.Extended(t)
	t.Parallel()
	const config = "[[sink]]\nname = 'api'\n" + spooledSink
	s := &spooled{t: t, ids: map[string]string{}}
	dir := filepath.Join(t.TempDir(), "data")
	daemon := s.startOn(dir, config)
	s.wantOutput(dir, "", "drain", "pause")
	weirtest.PushText(t, dir, "good")
	daemon.Stop()
	if _, err := s.open(dir); err == nil || !strings.Contains(err.Error(), "1 waiting record for the daemon's sink api") {
		t.Fatalf("Open with a waiting record: %v", err)
	}
	daemon = s.startOn(dir, config)
	s.wantOutput(dir, "", "drain", "resume")
	s.wantOutput(dir, "everything is delivered", "drain", "wait", "--strict")
	daemon.Stop()
	q, err := s.open(dir)
	s.check(err)
	s.check(q.Close())
}

func TestASpoolRefusesWhatOnlyTheDaemonCanDeliver(t *testing.T) {
	testtier.Extended(t)
	t.Parallel()
	s := &spooled{t: t, ids: map[string]string{}}
	dir, address := filepath.Join(t.TempDir(), "data"), testaddr.Reserve(t)
	config := "[source.http]\nlisten = '" + address + "'\n[sink]\n" + spooledSink + "format = 'request'\n"
	post := func(text string) {
		reply, err := http.Post("http://"+address+"/", "text/plain", strings.NewReader(text))
		s.check(err)
		s.check(reply.Body.Close())
	}
	daemon := s.startOn(dir, config)
	s.wantOutput(dir, "", "drain", "pause")
	post("request")
	daemon.Stop()
	if _, err := s.open(dir); err == nil || !strings.Contains(err.Error(), "1 waiting record that only the daemon") {
		t.Fatalf("Open with a waiting request: %v", err)
	}

	daemon = s.startOn(dir, config)
	s.wantOutput(dir, "", "drain", "resume")
	s.wantOutput(dir, "everything is delivered", "drain", "wait", "--strict")
	post("dead request")
	daemon.Await("a dead letter", func() bool {
		post(fmt.Sprint("good ", time.Now().UnixNano()))
		st := weirtest.StatusOf(t, dir)
		return st.Dead.Records-st.Dead.Parked == 1
	})
	weirtest.Await(t, dir, func(st weirtest.ShownStatus) bool { return st.Backlog == 0 })
	daemon.Stop()
	before := len(s.accepted)
	q, err := s.open(dir)
	s.check(err)
	for letter, err := range q.DeadLetters() {
		s.check(err)
		s.check(q.Requeue(t.Context(), letter.ID))
	}
	if err := q.Wait(t.Context()); !errors.Is(err, spool.ErrUndelivered) {
		t.Errorf("Wait with a dead letter: %v", err)
	}
	s.check(q.Close())
	if q.Stats().Dead != 1 || len(s.accepted) != before {
		t.Errorf("after a requeue: %+v, and the function got %q", q.Stats(), s.accepted[before:])
	}

	asRecords := "[source.http]\nformat = 'record'\nlisten = '" + address + "'\n[sink]\n" + spooledSink
	daemon = s.startOn(dir, asRecords)
	s.wantOutput(dir, "", "deadletter", "drop", "--all", "--yes")
	s.wantOutput(dir, "", "drain", "pause")
	post("plain body")
	daemon.Stop()
	q, err = s.open(dir)
	s.check(err)
	s.check(q.Wait(t.Context()))
	s.check(q.Close())
	if !slices.Equal(s.accepted[before:], []string{"plain body"}) {
		t.Errorf("of a source that stores only bodies, the function got %q", s.accepted[before:])
	}

	key := filepath.Join(t.TempDir(), "key")
	weirtest.WriteFile(t, key, strings.Repeat("ab", 32))
	daemon = s.startOn(dir, "[wab]\nkey_file = '"+key+"'\n[sink]\n"+spooledSink)
	weirtest.PushText(t, dir, "stuck secret")
	daemon.Stop()
	if _, err := s.open(dir); err == nil || !strings.Contains(err.Error(), "encrypted") {
		t.Errorf("Open with an encrypted record: %v", err)
	}
}
