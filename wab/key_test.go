package wab_test

import (
	"bytes"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/internal/storage/quarantine"
	"github.com/weir-agent/weir/internal/storage/segment"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// A missing key costs one wait and one report for each segment. Once it is back, every skipped record
// is reclaimed once, wherever its segment is and whatever an operator has deleted.
func TestMissingKeyCostsOneWait(t *testing.T) {
	const count, groups = 6, 5
	for name, tc := range map[string]struct {
		confirm bool     // so the segments move to quarantine
		deleted []string // suffixes of the files that are deleted there
		stops   []uint64 // earlier readers stop before these records of the first segment
	}{
		"still in the log": {}, "in quarantine": {confirm: true},
		"without reports": {confirm: true, deleted: []string{".json"}},
		"without lists":   {confirm: true, deleted: []string{".owed"}},
		"with neither":    {confirm: true, deleted: []string{".json", ".owed"}},
		"skipped in part": {confirm: true, stops: []uint64{2, 4}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				must := func(err error) {
					t.Helper()
					if err != nil {
						t.Fatal(err)
					}
				}
				disk, l, key := vfstest.NewDisk(), NewLedger(), bytes.Repeat([]byte{7}, segment.KeyBytes)
				start := func(keys ...[]byte) (*wab.Log, *segment.Codec) {
					codec, err := segment.NewCodec(false, keys...)
					must(err)
					log, err := wab.Open("", wab.Options{
						FS: disk, Codec: codec, Sources: true, SegmentBytes: wab.MinSegmentBytes, MinFreeBytes: -1,
					})
					must(err)
					return log, codec
				}
				for range count {
					log, _ := start(key)
					for range groups {
						mustPush(t, l, log.Shards()[0], record.Durable, 100)
					}
					closeLog(t, log)
				}
				log, codec := start()
				defer closeLog(t, log)
				s := log.Shards()[0]
				mustPush(t, l, s, record.Durable, 100)
				r := s.NewReader(wab.Position{})
				defer r.Close()
				if read, err := r.Next(nil, 100, 1<<20, wab.Position{}); err == nil || len(codec.Missing()) != 1 {
					t.Fatalf("got %d records, and the missing keys %v", len(read), codec.Missing())
				}
				advance(wab.Defaults().ReadTimeout)
				for _, index := range tc.stops {
					earlier := s.NewReader(wab.Position{})
					_, err := earlier.Next(nil, 100, 1<<20, wab.Position{Segment: r.Position().Segment, Index: index})
					must(errors.Join(err, earlier.Close()))
				}
				read, err := r.Next(nil, 100, 1<<20, wab.Position{})
				if lost := s.Stats().Lost; lost != count*groups {
					t.Errorf("%d records count as skipped, want %d", lost, count*groups)
				}
				if err != nil || len(read) != 1 || reports(t, disk) != count+len(tc.stops) {
					t.Fatalf("after one wait: %d records, %d reports, %v", len(read), reports(t, disk), err)
				}
				if tc.confirm {
					s.Confirm(r.Position(), nil)
					advance(time.Minute)
				}
				for _, suffix := range tc.deleted {
					for _, name := range files(t, disk, "quarantine", suffix) {
						must(disk.Remove(name))
					}
				}
				reclaim := func() {
					_, err := quarantine.Reclaim(disk, codec, func(_ int, records []record.Record) error {
						read = append(read, records...)
						return nil
					})
					must(err)
				}
				reclaim()
				must(codec.AddKeys(key))
				reclaim()
				s.Confirm(r.Position(), nil)
				advance(time.Minute)
				reclaim()
				if loss, err := l.Check(read, false); err != nil || loss.Missing > 0 || len(read) != count*groups+1 {
					t.Errorf("got %d records; %d missing, %v", len(read), loss.Missing, err)
				}
				if left := files(t, disk, "quarantine", ""); len(left)+len(codec.Missing()) > 0 {
					t.Errorf("%v is left in quarantine; missing keys: %v", left, codec.Missing())
				}
			})
		})
	}
}

// Without its key, the records of an unsealed segment cannot be counted. Its file can come back after they are
// confirmed, because a removal is not synced. It must then count as foreign only if it has further records.
func TestASegmentThatWasFoundWithoutItsKeyIsRecognizedLater(t *testing.T) {
	for name, tc := range map[string]struct{ restarts, isLonger bool }{
		"the key returns at once":       {},
		"the key returns after a start": {restarts: true},
		"the file has a further record": {isLonger: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := newMergeHistory(t, 1)
				key := bytes.Repeat([]byte{7}, segment.KeyBytes)
				start := func(disk *vfstest.Disk, keys ...[]byte) (*wab.Log, *segment.Codec) {
					codec, err := segment.NewCodec(false, keys...)
					h.must(err)
					log, err := wab.Open("", wab.Options{FS: disk, Codec: codec, SegmentBytes: 64 << 10, MinFreeBytes: -1})
					h.must(err)
					return log, codec
				}
				original := vfstest.NewDisk()
				log, _ := start(original, key)
				h.push(log.Shards()[0], 3)
				synctest.Wait()
				disk := original.Clone()
				if tc.isLonger {
					h.push(log.Shards()[0], 1)
				}
				returning := original.Clone()
				closeLog(t, log)

				log, codec := start(disk)
				if tc.restarts {
					closeLog(t, log)
					log, _ = start(disk, key)
				} else {
					h.must(codec.AddKeys(key))
				}
				advance(time.Minute)
				h.push(log.Shards()[0], 1)
				h.confirm(log.Shards()[0], 1<<20)
				closeLog(t, log)

				h.copyOver(returning, disk, func() bool { return false })
				log, _ = start(disk, key)
				closeLog(t, log)
				if kept := files(t, disk, quarantine.Dir, ".segment"); (len(kept) > 0) != tc.isLonger {
					t.Errorf("the quarantine has %q", kept)
				}
			})
		})
	}
}
