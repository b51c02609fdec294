package main

import (
	"context"
	"io"
	"net/http"
	"path/filepath"
	"reflect"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/weir-agent/weir/internal/test/testaddr"
	"github.com/weir-agent/weir/internal/test/testtier"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// call repeats a request until a leader answers it, as a client must during an election.
func call(t *testing.T, method, url, body string) string {
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	for ; ; time.Sleep(50 * time.Millisecond) {
		must(t, ctx.Err())
		request, err := http.NewRequestWithContext(ctx, method, url, strings.NewReader(body))
		must(t, err)
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			continue
		}
		answer, err := io.ReadAll(response.Body)
		must(t, response.Body.Close())
		if err == nil && response.StatusCode != http.StatusServiceUnavailable {
			return string(answer)
		}
	}
}

func TestAValueSurvivesARestartAndALostNode(t *testing.T) {
	testtier.Full(t)
	var dirs, members, urls []string
	for range 3 {
		dir, address := filepath.Join(t.TempDir(), "node"), testaddr.Reserve(t)
		identity, err := loadIdentity(dir)
		must(t, err)
		dirs = append(dirs, dir)
		members = append(members, identity.String()+"@"+address)
		urls = append(urls, "http://"+address+"/colour")
	}
	with := func(dirs []string, use func()) {
		var nodes sync.WaitGroup
		defer nodes.Wait()
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		for _, dir := range dirs {
			nodes.Go(func() {
				if err := run(ctx, dir, members); err != nil {
					t.Error(err)
				}
			})
		}
		use()
	}
	with(dirs, func() { call(t, http.MethodPut, urls[0], "blue") })
	with(dirs[1:], func() {
		for _, url := range urls[1:] {
			if got := call(t, http.MethodGet, url, ""); got != "blue" {
				t.Errorf("%s is %q", url, got)
			}
		}
	})
}

func TestASnapshotReplacesTheStore(t *testing.T) {
	want, got := store{"/a": {0xff}}, store{"/stale": nil}
	snapshots := raft.NewInmemSnapshotStore()
	sink, err := snapshots.Create(1, 1, 1, raft.Configuration{}, 0, nil)
	must(t, err)
	taken, err := want.Snapshot()
	must(t, err)
	must(t, taken.Persist(sink))
	_, saved, err := snapshots.Open(sink.ID())
	must(t, err)
	must(t, got.Restore(saved))
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
