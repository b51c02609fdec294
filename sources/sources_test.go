package sources_test

import (
	"errors"
	"syscall"
	"testing"

	"github.com/weir-agent/weir/internal/test/sweeptest"
	"github.com/weir-agent/weir/sources"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/vfs/vfstest"
)

func TestStoreSucceedsOnlyIfTheRecordsAreDurable(t *testing.T) {
	once := func(log sources.Log, payloads ...[]byte) error {
		return sources.StoreOnce(log, wab.NewWriter("test", "key"), payloads...)
	}
	unnumbered := func(log sources.Log, payloads ...[]byte) error { return once(struct{ sources.Log }{log}, payloads...) }
	for name, store := range map[string]func(sources.Log, ...[]byte) error{
		"Store": sources.Store, "StoreOnce": once, "StoreOnce without numbers": unnumbered,
	} {
		t.Run(name, func(t *testing.T) {
			disk := vfstest.NewDisk()
			faults := vfstest.NewInjector(disk)
			log, err := wab.Open("", wab.Options{FS: faults, SegmentBytes: wab.MinSegmentBytes, Sources: true})
			if err != nil {
				t.Fatal(err)
			}
			defer log.Close()
			source, first := sources.Named(log.Shards()[0], "http"), []byte("the first record")
			if err := store(source, first); err != nil {
				t.Fatal(err)
			}
			if err := sweeptest.Holds(string(first))(disk.Image(vfstest.Choice{Keep: vfstest.KeepNone})); err != nil {
				t.Error(err)
			}
			if err := store(source, first, nil); !errors.Is(err, wab.ErrRecordSize) {
				t.Errorf("a record that the log refuses: %v", err)
			}
			faults.Add(vfstest.Fault{Kinds: vfstest.SyncData, Err: syscall.EIO, Sticky: true})
			if err := store(source, first, []byte("second")); !errors.Is(err, syscall.EIO) {
				t.Errorf("a sync that fails: %v", err)
			}
		})
	}
}
