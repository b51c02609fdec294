//go:build !nos3

package s3sink

import (
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/test/s3test"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/sinktest"
)

func TestDeliveredIsStored(t *testing.T) {
	server := s3test.Start(t)
	proxy := sinktest.NewProxy(t, "tcp", server.Address)
	open := func(t *testing.T, bucket string, o Options) *Sink {
		server.MakeBucket(bucket)
		o = optionsFor(t, server, o)
		o.Endpoint, o.Bucket = "http://"+proxy.Address, bucket
		return sinktest.Open(t, New, o)
	}
	in := func(bucket string) func() []sinktest.Stored {
		return func() (all []sinktest.Stored) {
			for _, r := range stored(t, server, bucket) {
				all = append(all, sinktest.Stored{ID: r.ID, Payload: r.Payload})
			}
			return all
		}
	}
	t.Run("hostile payloads", func(t *testing.T) {
		sinktest.WantIntact(t, open(t, "hostile", Options{}), in("hostile"), nil)
	})
	t.Run("full", func(t *testing.T) {
		s := open(t, "full", Options{})
		sinktest.SmallDisk(t, filepath.Join(server.Dir, "full"))
		sinktest.WantStoredWhenFull(t, s, 64<<10, in("full"))
	})
	t.Run("slow link", func(t *testing.T) {
		sinktest.WantPatience(t, proxy, func(d time.Duration) sinks.Sink {
			return open(t, "slow", Options{Timeout: d})
		}, in("slow"))
	})
	t.Run("lost answers and a crash", func(t *testing.T) {
		crash := func() { server.Kill(); server.Restart() }
		sinktest.WantStoredAfterLostAnswers(t, open(t, "lost", Options{}), proxy, crash, in("lost"))
	})
}

// Google Cloud Storage changes Accept-Encoding before it verifies a signature.
func TestAcceptEncodingIsNotSigned(t *testing.T) {
	s := scripted(t, Options{}, func(w http.ResponseWriter, r *http.Request) {
		if signed := r.Header.Get("Authorization"); !strings.Contains(signed, "host;") ||
			strings.Contains(signed, "accept-encoding") {
			t.Errorf("Authorization: %s", signed)
		}
		w.Header().Set("ETag", `"1"`)
	})
	sinktest.DeliverAll(t, s, sinktest.BatchOf("a"))
}
