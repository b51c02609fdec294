package inventory_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/cmd/weir/internal/config"
	"github.com/weir-agent/weir/cmd/weir/internal/inventory"
	"github.com/weir-agent/weir/internal/storage/retained"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// retainingLog stores 50 records, one a minute and four to a segment. It confirms all but the last five.
func retainingLog(t *testing.T, period time.Duration) wab.Options {
	opts := wab.Options{
		FS: vfstest.NewDisk(), SegmentBytes: 64 << 10, MaxBytes: 64 << 20, MinFreeBytes: -1, Retention: period,
	}
	runLog(t, opts, func(shard *wab.Shard) {
		for i := range 50 {
			ticket, err := shard.Append(record.Durable, make([]byte, 15_000))
			if err != nil || ticket.Wait() != nil {
				t.Fatalf("record %d is not stored: %v", i, err)
			}
			if i < 45 {
				shard.Confirm(shard.Stats().Committed, nil)
			}
			<-time.After(time.Minute)
		}
	})
	return opts
}

func runLog(t *testing.T, opts wab.Options, use func(*wab.Shard)) {
	log, err := wab.Open("", opts)
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := log.Close(); err != nil {
			t.Error(err)
		}
	}()
	use(log.Shards()[0])
}

func retainedIn(t *testing.T, opts wab.Options) (records uint64, bytes int64) {
	infos, err := retained.Infos(opts.FS)
	if err != nil {
		t.Fatal(err)
	}
	for _, info := range infos {
		records += info.Records
		bytes += info.Bytes
	}
	return records, bytes
}

func predictLoss(t *testing.T, opts wab.Options) inventory.Deletion {
	var limits config.WAB
	limits.Shards = 1
	limits.SegmentBytes = opts.SegmentBytes
	limits.MaxBytes = opts.MaxBytes
	limits.MinFreeBytes = opts.MinFreeBytes
	loss, err := inventory.RetentionLoss(opts.FS, nil, &limits, opts.Retention, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	return loss
}

func TestThePredictedLossIsWhatTheLogDeletes(t *testing.T) {
	for reason, change := range map[string]func(*wab.Options){
		"":                         func(*wab.Options) {},
		"older than wab.retention": func(o *wab.Options) { o.Retention = 31 * time.Minute },
		"wab.max_bytes":            func(o *wab.Options) { o.MaxBytes = 600 << 10 },
		"wab.min_free_bytes":       func(o *wab.Options) { o.MinFreeBytes, _, _ = o.FS.Space() },
	} {
		synctest.Test(t, func(t *testing.T) {
			opts := retainingLog(t, 24*time.Hour)
			records, bytes := retainedIn(t, opts)
			change(&opts)
			loss := predictLoss(t, opts)
			runLog(t, opts, func(*wab.Shard) { <-time.After(time.Minute) })
			recordsLeft, bytesLeft := retainedIn(t, opts)
			isExact := loss.Records == records-recordsLeft && loss.Bytes == bytes-bytesLeft
			if !isExact || !strings.Contains(loss.Reason, reason) {
				t.Errorf("%q: predicted %v, but %d records were deleted", reason, loss, records-recordsLeft)
			}
		})
	}
}

func TestARunningLogGivesUpTheFreeSpaceThatIsAskedFor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		opts := retainingLog(t, 24*time.Hour)
		runLog(t, opts, func(*wab.Shard) {
			synctest.Wait()
			free, _, _ := opts.FS.Space()
			opts.MinFreeBytes = free - 2*opts.SegmentBytes + 1 // one byte more than there is
			if loss := predictLoss(t, opts); loss.Records != 4 {
				t.Errorf("got %v, want one segment", loss)
			}
		})
	})
}

func TestTurningRetentionOffLosesEveryDeliveredRecord(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		opts := retainingLog(t, 24*time.Hour)
		opts.Retention = 0
		loss := predictLoss(t, opts)
		endOfLastSegment := time.Now().Add(-3 * time.Minute)
		if loss.Records != 45 || loss.Reason != "wab.retention is off" || !loss.Newest.Equal(endOfLastSegment) {
			t.Errorf("got %v", loss)
		}
		if loss := predictLoss(t, retainingLog(t, 0)); loss.Records > 0 {
			t.Errorf("a log that retains nothing loses %v", loss)
		}
	})
}
