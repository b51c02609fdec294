package httpsource

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"

	"github.com/weir-agent/weir/sources"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/vfs/vfstest"
)

type keyed struct{ key, path, body, header string }

// serveOn runs a source on disk. post sends a request, and stored counts the records in the log.
func serveOn(t *testing.T, disk *vfstest.Disk, format string) (post func(keyed), stored func() int64) {
	log, err := wab.Open("", wab.Options{FS: disk, SegmentBytes: 1 << 20})
	if err != nil {
		t.Fatal(err)
	}
	s, err := New(Options{Listen: "127.0.0.1:0", Format: format}, sources.Named(log.Shards()[0], "http"))
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { s.Run(ctx) })
	t.Cleanup(func() {
		stop()
		running.Wait()
		s.Close()
		log.Close()
	})
	client, url := dial(t, s)
	return func(k keyed) {
		r, _ := http.NewRequest(http.MethodPost, url+cmp.Or(k.path, "/in"), strings.NewReader(cmp.Or(k.body, "a")))
		r.Header.Set("Idempotency-Key", k.key)
		if name, value, ok := strings.Cut(k.header, ": "); ok {
			r.Header.Set(name, value)
		}
		resp, err := client.Do(r)
		if err != nil || resp.StatusCode != http.StatusOK {
			t.Errorf("%+v: %v, %v", k, resp, err)
			return
		}
		resp.Body.Close()
	}, func() int64 { return log.Shards()[0].Stats().BacklogRecords }
}

func TestOnlyTheSameRequestIsARepeat(t *testing.T) {
	for _, format := range []string{FormatRequest, FormatRecord, FormatLines} {
		disk := vfstest.NewDisk()
		post, _ := serveOn(t, disk, format)
		post(keyed{key: "k"})
		post, stored := serveOn(t, disk.Image(vfstest.Choice{Keep: vfstest.KeepNone}), format)
		for _, c := range []struct {
			keyed
			adds int64
		}{
			{keyed{key: "k"}, 0},
			{keyed{key: "k", header: "Traceparent: 00-1-2-01"}, 0},
			{keyed{key: "k", header: "X-Retry-Count: 2"}, 0},
			{keyed{key: "k", header: "X-Scope-OrgID: another tenant"}, 1},
			{keyed{key: "k", body: "b"}, 1},
			{keyed{key: "k", body: "b"}, 0},
			{keyed{key: "k", path: "/in?db=2"}, 1},
			{keyed{key: "other"}, 1},
			{keyed{}, 1},
			{keyed{}, 1},
		} {
			before := stored()
			if post(c.keyed); stored()-before != c.adds {
				t.Errorf("%s: %+v adds %d records", format, c, stored()-before)
			}
		}
	}
}

func TestConcurrentRepeatsOfManyLinesAreStoredOnce(t *testing.T) {
	post, stored := serveOn(t, vfstest.NewDisk(), FormatLines)
	var body strings.Builder
	for i := range 5000 {
		fmt.Fprintln(&body, "line", i)
	}
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() { post(keyed{key: "k", body: body.String()}) })
	}
	if wg.Wait(); stored() != 5000 {
		t.Errorf("%d records", stored())
	}
}
