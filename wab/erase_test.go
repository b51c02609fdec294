package wab_test

import (
	"bytes"
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

func diskHas(t *testing.T, disk *vfstest.Disk, text []byte) bool {
	t.Helper()
	for _, name := range disk.Names() {
		file, err := disk.OpenRead(name)
		if err != nil {
			continue // a directory
		}
		content := make([]byte, 128<<10)
		n, _ := file.ReadAt(content, 0) // every file is shorter
		file.Close()
		if bytes.Contains(content[:n], text) {
			return true
		}
	}
	return false
}

func TestEraseLeavesNoBytesAndLosesNoRecord(t *testing.T) {
	secret, waiting := []byte("secret"), []byte("waiting")
	for _, retention := range []time.Duration{0, time.Hour} {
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
			for range 6 { // without retention, the later segments reuse the files of the earlier ones
				store(bytes.Repeat(secret, 10<<10))
				s.Confirm(s.Stats().Committed, nil)
				advance(time.Second)
			}
			if err := s.Seal(); err != nil {
				t.Fatal(err)
			}
			store(bytes.Repeat(waiting, 8<<10)) // enough for its file to be worth reusing

			limited, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			err := log.Erase(limited, time.Time{})
			if !errors.Is(err, context.DeadlineExceeded) || !diskHas(t, disk, waiting) {
				t.Fatalf("retention %v: with an unconfirmed record, Erase returns %v, or deletes it", retention, err)
			}
			time.AfterFunc(time.Second, func() { s.Confirm(s.Stats().Committed, nil) })
			if err := log.Erase(t.Context(), time.Time{}); err != nil {
				t.Fatal(err)
			}
			afterPowerCut := disk.Image(vfstest.Choice{Keep: vfstest.KeepSome, Seed: 1})
			if diskHas(t, afterPowerCut, secret) || diskHas(t, afterPowerCut, waiting) {
				t.Errorf("retention %v: a record is left in %v", retention, afterPowerCut.Names())
			}
		})
	}
}

func TestEraseKeepsLaterRetainedSegments(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfstest.NewDisk()
		log := openRetaining(t, disk, nil)
		passSegments(t, log.Shards()[0], 2)
		until := time.Now().Add(-time.Millisecond)
		advance(time.Second)
		passSegments(t, log.Shards()[0], 2)
		if err := log.Erase(t.Context(), until); err != nil {
			t.Fatal(err)
		}
		wantRetained(t, disk, 3, 4)
	})
}
