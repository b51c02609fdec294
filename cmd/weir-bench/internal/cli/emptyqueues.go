package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/weir-agent/weir/cmd/weir-bench/internal/proc"
)

const emptyQueues = 100

// measureEmptyQueues prints what a broker with many empty queues takes on disk.
func (b *backlogRun) measureEmptyQueues(ctx context.Context, out io.Writer) error {
	dir := filepath.Join(b.dir, "empty")
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	began := time.Now()
	broker, err := proc.StartBrokerWithQueues(ctx, b.weida, dir, emptyQueues)
	if err != nil {
		return err
	}
	took := time.Since(began)
	size := diskBytes(dir)
	for before := int64(0); size != before && ctx.Err() == nil; { // segments are prepared in the background
		time.Sleep(time.Second)
		before = size
		size = diskBytes(dir)
	}
	_, err = fmt.Fprintf(out, "\n%d empty queues: %d MiB on disk, and a start of %.2f s\n", emptyQueues, size>>20,
		took.Seconds())
	return errors.Join(err, broker.Stop())
}

// diskBytes returns the size of all files under dir.
func diskBytes(dir string) (size int64) {
	_ = fs.WalkDir(os.DirFS(dir), ".", func(_ string, d fs.DirEntry, err error) error {
		if err == nil { // otherwise the log has just removed it
			if info, err := d.Info(); err == nil {
				size += info.Size()
			}
		}
		return nil
	})
	return size
}
