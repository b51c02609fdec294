package wabstore_test

import (
	"fmt"
	"slices"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/weida/broker"
)

// The batch spans several segments and chunks, and the log goes on in another file after a failure.
func TestNoChainedMessagePassesOneThatTheDiskHasFailed(t *testing.T) {
	for _, kind := range []vfstest.Kind{vfstest.WriteAt, vfstest.SyncData} {
		for _, messages := range []int{800, 3000} {
			t.Run(fmt.Sprint(kind, " of ", messages), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					errs := appendChained(t, messages, vfstest.Fault{Kinds: kind, Name: "shard_00/seg_*", Err: syscall.EIO})
					failed := slices.IndexFunc(errs, func(err error) bool { return err != nil })
					if failed < 0 {
						t.Fatal("no message has failed")
					}
					if later := slices.Index(errs[failed:], nil); later >= 0 {
						t.Errorf("message %d was stored after message %d had failed", failed+later, failed)
					}
				})
			})
		}
	}
}

func appendChained(t *testing.T, messages int, fault vfstest.Fault) []error {
	disk := vfstest.NewInjector(vfstest.NewDisk())
	w := newFixture()
	if err := w.open(options(disk)); err != nil {
		t.Fatal(err)
	}
	defer w.store.Close()
	synctest.Wait() // for the next segment
	disk.Add(fault)
	ops := make([]broker.Op, messages)
	for i := range ops {
		ops[i] = broker.Op{Kind: broker.OpAdmit, Seq: broker.Seq(i + 1), Message: w.message(20), Chained: i > 0}
	}
	return w.store.Append(ops)
}
