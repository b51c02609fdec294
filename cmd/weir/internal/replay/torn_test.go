package replay

import (
	"bytes"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/storage/quarantine"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab"
)

// The quarantine has reports of both kinds, and the last record of a log is where either can be.
func TestDamageToAnAckedRecordIsNoTornWrite(t *testing.T) {
	for damaged := range 3 {
		withRig(t, func(r *rig) {
			r.start()
			payload := bytes.Repeat([]byte("x"), 15_000)
			for range 3 {
				r.acked = append(r.acked, r.storePayloads(0, payload)...)
			}
			r.must(r.log.Shards()[0].StoreCursor())
			image := r.disk.Image(vfstest.Choice{Keep: vfstest.KeepNone})
			r.must(image.FlipBit(r.file(1), int64(damaged)*15_000+10_000, 0))
			wantReport := func() {
				r.Helper()
				r.want(r.plan(Options{Data: image}), "could not replay", r.acked[:damaged], r.acked[damaged+1:])
			}
			wantReport()
			r.opts.FS = image
			r.start()
			reader := r.log.Shards()[0].NewReader(wab.Position{Segment: 1, Index: 1})
			for range r.acked { // the log quarantines damage when a delivery reaches it
				_, err := reader.Next(nil, 1, 1<<20, wab.Position{})
				r.must(err)
			}
			r.must(reader.Close())
			advance(time.Second)
			if reports, err := quarantine.List(image); len(reports) == 0 {
				r.Fatalf("the log has quarantined nothing: %v", err)
			}
			wantReport()
		})
	}
}
