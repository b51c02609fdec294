package wab_test

import (
	"bytes"
	"errors"
	"os"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/weir-agent/weir/internal/storage/segment"
	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/wab/vfs"
)

// sparseFS leaves holes for the zeros in new files, so that a huge log needs little disk. It does not sync them.
type sparseFS struct{ vfs.FS }

func (s sparseFS) Create(name string) (vfs.File, error) {
	f, err := s.FS.Create(name)
	return sparseFile{f}, err
}

type sparseFile struct{ vfs.File }

func (f sparseFile) Preallocate(off, n int64) error { return f.Truncate(off + n) }

func (sparseFile) SyncData() error { return nil }

func (f sparseFile) WriteAt(b []byte, off int64) (int, error) {
	var zeros [16 << 10]byte
	for part := range slices.Chunk(b, len(zeros)) {
		if !bytes.Equal(part, zeros[:]) {
			if _, err := f.File.WriteAt(part, off); err != nil {
				return 0, err
			}
		}
		off += int64(len(part))
	}
	return len(b), nil
}

// make test-32bit runs this as a 32-bit program.
func TestOffsetsBeyond4GiB(t *testing.T) {
	testtier.Full(t)
	if *packing != "plain" {
		t.Skip("it has its own options")
	}
	const fillers, fillerBytes, segmentBytes = 1030, 4 << 20, 4<<30 + 64<<20
	dir, err := vfs.OpenPrivate(privateDir(t))
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()
	opts := wab.Options{FS: sparseFS{dir}, SegmentBytes: segmentBytes, MaxBytes: 1 << 40, MinFreeBytes: -1}
	var last wab.Position
	synctest.Test(t, func(t *testing.T) {
		log, err := wab.Open("", opts)
		if err != nil {
			t.Fatal(err)
		}
		defer closeLog(t, log)
		shard := log.Shards()[0]
		push := func(payload []byte) {
			ticket, err := shard.Append(record.Durable, payload)
			if err := errors.Join(err, ticket.Wait()); err != nil {
				t.Fatal(err)
			}
			synctest.Wait() // a segment that a producer waits for is cut short
		}
		filler := make([]byte, fillerBytes)
		synctest.Wait()
		for range fillers {
			push(filler)
		}
		last = shard.Stats().Committed
		push([]byte("the last"))
	})

	opts.SegmentBytes = wab.MinSegmentBytes
	log, err := wab.Open("", opts)
	if err != nil {
		t.Fatal(err)
	}
	defer closeLog(t, log)
	shard := log.Shards()[0]
	huge := func(s wab.SegmentState) bool { return s.Number == last.Segment && s.Bytes > 4<<30 }
	if states := shard.SegmentStates(10); !slices.ContainsFunc(states, huge) {
		t.Fatalf("no segment exceeds 4 GiB: %+v", states)
	}
	reader := shard.NewReader(last)
	defer reader.Close()
	read, err := reader.Next(nil, 10, segment.MaxGroupBytes, wab.Position{})
	if err != nil || len(read) != 1 || string(read[0].Payload) != "the last" {
		t.Errorf("read %d records at %v: %v", len(read), last, err)
	}
	if st := shard.Stats(); st.BacklogRecords != fillers+1 || st.BacklogBytes < fillers*fillerBytes || st.Damaged > 0 {
		t.Errorf("after a restart: %+v", st)
	}
}

func privateDir(t *testing.T) string {
	dir := t.TempDir()
	if err := os.Chmod(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	return dir
}
