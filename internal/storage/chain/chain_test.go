package chain_test

import (
	"errors"
	"syscall"
	"testing"

	"github.com/weir-agent/weir/internal/storage/chain"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab/vfs"
)

// A power cut can turn a file's first write into garbage. That is not tampering, and the chain
// continues. Longer garbage is tampering, because the first write is synced before the second.
func TestTornFirstWriteIsNotTampering(t *testing.T) {
	for _, tc := range []struct {
		bytes  int
		broken bool
	}{{1, false}, {168, false}, {272, true}} {
		disk := vfstest.NewDisk()
		if err := disk.Mkdir("shard_00"); err != nil {
			t.Fatal(err)
		}
		l, err := chain.Open(disk, "shard_00", 0)
		if err != nil {
			t.Fatal(err)
		}
		if err := errors.Join(l.Append(chain.Entry{Kind: chain.Sealed, Number: 1}), l.Close()); err != nil {
			t.Fatal(err)
		}
		f, err := disk.Create("shard_00/chain.00000002")
		if err != nil {
			t.Fatal(err)
		}
		garbage := make([]byte, tc.bytes)
		for i := range garbage {
			garbage[i] = byte(i + 1)
		}
		_, err = f.WriteAt(garbage, 0)
		if err := errors.Join(err, f.Close()); err != nil {
			t.Fatal(err)
		}
		l, err = chain.Open(disk, "shard_00", 0)
		if broken := new(chain.BrokenError); errors.As(err, &broken) != tc.broken {
			t.Errorf("%d bytes of garbage: %v, want broken: %v", tc.bytes, err, tc.broken)
		}
		if tc.broken {
			continue
		}
		if err := errors.Join(l.Append(chain.Entry{Kind: chain.Removed, Number: 1}), l.Close()); err != nil {
			t.Fatal(err)
		}
		if c, err := chain.Read(disk, "shard_00"); err != nil || len(c.Entries) != 2 {
			t.Errorf("%d bytes of garbage: %d entries follow, %v, want 2", tc.bytes, len(c.Entries), err)
		}
	}
}

// noRemove is a file system on which Remove fails.
type noRemove struct{ vfs.FS }

func (noRemove) Remove(string) error { return syscall.EIO }

// Callers retry a failed Append, so it must not have added the entry.
func TestFailedAppendAddsNothing(t *testing.T) {
	disk := vfstest.NewDisk()
	if err := disk.Mkdir("shard_00"); err != nil {
		t.Fatal(err)
	}
	l, err := chain.Open(noRemove{disk}, "shard_00", 0)
	if err != nil {
		t.Fatal(err)
	}
	const enoughToTrim = 10_000
	added := 0
	for added < enoughToTrim && l.Append(chain.Entry{Kind: chain.Removed, Number: uint64(added + 1)}) == nil {
		added++
	}
	c, err := chain.Read(disk, "shard_00")
	if err != nil || len(c.Entries) != added || added == enoughToTrim {
		t.Errorf("got %d entries after %d successful appends, %v, want as many, then a failure",
			len(c.Entries), added, err)
	}
}
