package wab_test

import (
	"bytes"
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

func TestEraseWaitsForALaterSegmentOnlyIfItsFileWasReused(t *testing.T) {
	secret, later := []byte("secret"), []byte("later")
	for retention, reused := range map[time.Duration]bool{0: true, time.Hour: false} {
		synctest.Test(t, func(t *testing.T) {
			disk := vfstest.NewDisk()
			log := openRetaining(t, disk, func(o *wab.Options) { o.Retention = retention })
			s := log.Shards()[0]
			store := func(payload []byte) {
				ticket, err := s.Append(record.Durable, payload)
				if err != nil || ticket.Wait() != nil {
					t.Fatalf("append: %v", err)
				}
			}
			// The first round leaves spare files, and the second has the next segment made from one.
			for _, segments := range []int{4, 1} {
				for range segments {
					store(bytes.Repeat(secret, 10<<10))
				}
				advance(time.Second)
				s.Confirm(s.Stats().Committed, nil)
				advance(time.Second)
			}
			if err := s.Seal(); err != nil {
				t.Fatal(err)
			}
			advance(time.Second)
			until := time.Now()
			store(later)

			limited, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			err := log.Erase(limited, until)
			synctest.Wait() // sealing renames the later segment, which a search could then miss
			if left := diskHas(t, disk, secret); (err != nil) != reused || left != reused || !diskHas(t, disk, later) {
				t.Errorf("reused %t: Erase returns %v; the secret is left: %t", reused, err, left)
			}
		})
	}
}
