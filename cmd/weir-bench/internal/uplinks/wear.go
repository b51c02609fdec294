package uplinks

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	weir "github.com/weir-agent/weir/clients/go"
	"github.com/weir-agent/weir/cmd/weir-bench/internal/proc"
	"github.com/weir-agent/weir/internal/test/launch"
	"github.com/weir-agent/weir/internal/test/sampledata"
)

const (
	wearDiskBytes   = 1 << 30
	wearRecordBytes = 100
)

// Trickle is the load of an edge whose disk writes are counted.
type Trickle struct {
	Name      string
	Way       Way
	PerSecond int
	// Outage means that the far end is down.
	Outage bool
}

// Wear returns the bytes that an edge writes to its block device in that time, after as long as warmUp. The edge
// gets a file system of its own, which needs root. Wear closes the rig.
func (r *Rig) Wear(ctx context.Context, load Trickle, warmUp, duration time.Duration) (written int64, err error) {
	disk := filepath.Join(r.Dir, "edge")
	if err := mountExt4(disk); err != nil {
		return 0, fmt.Errorf("mount a loop device, which needs root and mkfs.ext4: %w", err)
	}
	defer func() {
		r.Close()
		err = errors.Join(err, execute("umount", disk))
	}()
	address, err := launch.FreeAddress()
	if err != nil {
		return 0, err
	}
	sink, hub, err := r.far(load.Way, address)
	if err != nil {
		return 0, err
	}
	edge, err := r.weir("edge", sink)
	if err != nil {
		return 0, err
	}
	if load.Outage {
		hub.Close()
	}
	client := weir.New(weir.Options{Path: edge.Socket()})
	defer client.Close()
	if err := load.push(ctx, client, warmUp); err != nil {
		return 0, err
	}
	if err := execute("sync", "--file-system", disk); err != nil {
		return 0, err
	}
	before := proc.WrittenTo(disk)
	err = errors.Join(load.push(ctx, client, duration), execute("sync", "--file-system", disk))
	return proc.WrittenTo(disk) - before, err
}

func (t Trickle) push(ctx context.Context, client *weir.Client, duration time.Duration) error {
	var ticks <-chan time.Time
	if t.PerSecond > 0 {
		ticks = time.Tick(time.Second / time.Duration(t.PerSecond))
	}
	log := sampledata.New(1)
	end := time.After(duration)
	for {
		select {
		case <-end:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		case <-ticks:
		}
		if err := client.Push(ctx, weir.Durable, log.Sized(wearRecordBytes)); err != nil {
			return err
		}
	}
}

// mountExt4 creates dir, with a new file system on it.
func mountExt4(dir string) error {
	image := dir + ".img"
	err := errors.Join(os.MkdirAll(dir, 0o700), os.WriteFile(image, nil, 0o600), os.Truncate(image, wearDiskBytes))
	if err != nil {
		return err
	}
	// Otherwise the kernel would initialize the file system during the measurement.
	if err := execute("mkfs.ext4", "-q", "-E", "lazy_itable_init=0,lazy_journal_init=0", image); err != nil {
		return err
	}
	return execute("mount", "-o", "loop", image, dir)
}

func execute(program string, args ...string) error {
	out, err := exec.Command(program, args...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("%s: %w: %s", program, err, out)
	}
	return nil
}
