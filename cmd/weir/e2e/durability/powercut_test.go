//go:build faults && linux

package durability

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	weir "github.com/weir-agent/weir/clients/go"
	"github.com/weir-agent/weir/internal/test/disktest"
	"github.com/weir-agent/weir/internal/test/vfstest"
)

// TestPowerCutInTheMiddleOfASync repeatedly blocks an fdatasync under load and saves the files as a
// power cut could leave them. On each image, weir must start, deliver every record acked as durable
// so far, and report no loss, since the records being synced were not acked.
func TestPowerCutInTheMiddleOfASync(t *testing.T) {
	images := max(20, 400/oneIn(t))
	disk, at := faultyDisk(t, t.TempDir(), disktest.Options{Record: true})
	r := newRig(t, filepath.Join(at, "data"), matrixEnv...)
	r.pad = matrixPad
	r.end.up.Store(true)
	r.Start()
	ctx, stop := context.WithCancel(t.Context())
	var producers sync.WaitGroup
	for range 3 {
		producers.Go(func() {
			c := weir.New(weir.Options{Path: r.Socket})
			defer c.Close()
			for i := 0; ctx.Err() == nil; i++ {
				_, _ = r.push(ctx, c, weir.Durable, 1+i%20) // without an ack nothing is promised
			}
		})
	}
	t.Run("image", func(t *testing.T) {
		for seed := range images {
			fault := disk.Add(disktest.Fault{
				Ops: disktest.Sync, Name: "data/shard_00/seg_*", Delay: time.Hour, Count: 1,
			})
			r.awaitFault(fault)
			promised := r.sent.Acked()
			image := disk.Image(vfstest.Choice{Seed: uint64(seed), Garbage: seed%2 == 0})
			promised = slices.DeleteFunc(promised, func(payload string) bool { return r.end.Copies(payload) > 0 })
			disk.Remove(fault)
			r.end.up.Store(seed/4%2 == 0)
			t.Run(fmt.Sprint(seed), func(t *testing.T) {
				t.Parallel()
				dir := t.TempDir()
				if err := disktest.Save(image, dir); err != nil {
					t.Fatal(err)
				}
				after := newRig(t, filepath.Join(dir, "data"), matrixEnv...)
				after.sent = r.sent.Fork(promised)
				after.Start()
				st := after.drain()
				if st.Quarantine.Lost > 0 {
					t.Errorf("a false alarm: %d records are reported as lost\n%s", st.Quarantine.Lost, after.Log)
				}
				after.verify("power cut in the middle of an fdatasync")
			})
		}
		stop()
		producers.Wait()
	})
}

// An fdatasync fails under load and the disk drops those bytes, although later syncs succeed. Then
// a power cut discards everything unsynced. Every acked record survives.
func TestPowerCutAfterAFailedSync(t *testing.T) {
	disk, at := faultyDisk(t, t.TempDir(), disktest.Options{Record: true})
	for i := range max(5, 40/oneIn(t)) {
		r := newRig(t, filepath.Join(at, fmt.Sprint(i)), matrixEnv...)
		r.pad = matrixPad
		r.Start()
		fault := disk.Add(disktest.Fault{
			Ops: disktest.Sync, Name: fmt.Sprint(i) + "/shard_00/seg_*", After: 3 * i, Count: 1, Err: syscall.EIO,
		})
		r.loadIn(20, weir.Durable)
		r.awaitFault(fault)
		disk.Remove(fault)
		image := disk.Image(vfstest.Choice{Keep: vfstest.KeepNone})
		r.End(syscall.SIGKILL)
		dir := t.TempDir()
		if err := disktest.Save(image, dir); err != nil {
			t.Fatal(err)
		}
		after := newRig(t, filepath.Join(dir, fmt.Sprint(i)), matrixEnv...)
		after.sent = r.sent
		after.Start()
		after.drain()
		after.verify("power cut after a failed fdatasync")
	}
}
