package chain_test

import (
	"errors"
	"testing"

	"github.com/weir-agent/weir/internal/storage/chain"
	"github.com/weir-agent/weir/internal/test/sweeptest"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab/vfs"
)

func TestChainReportsEveryFailure(t *testing.T) {
	appendEntries := func(count uint64) func(vfs.FS) error {
		return func(fsys vfs.FS) error {
			l, err := chain.Open(fsys, ".", 0)
			for n := uint64(1); err == nil && n <= count; n++ {
				err = l.Append(chain.Entry{Kind: chain.Sealed, Number: n})
			}
			return err
		}
	}
	sweeptest.Sweep{Step: appendEntries(2)}.Run(t)

	// Open must sync what a killed process has left, before anything builds on it.
	killed := vfstest.NewDisk()
	injector := vfstest.NewInjector(killed)
	injector.Add(vfstest.Fault{Kinds: vfstest.SyncData, Crash: true})
	if err := appendEntries(1)(injector); !errors.Is(err, vfstest.ErrCrashed) {
		t.Fatal(err)
	}
	sweeptest.Sweep{Start: killed.Kill(), Step: appendEntries(0)}.Run(t)
}
