package drain

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/sinks"
)

func TestRejectedRecordsThatDoNotFitIntoTheStoreStayInTheLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newFixture(t)
		_ = b.dead.Close()
		dead, err := deadletter.Open(vfstest.NewDisk(), deadletter.Options{MaxBytes: 3 << 10})
		if err != nil {
			t.Fatal(err)
		}
		b.dead = dead
		bad := numbered(0, 10)
		b.push(0, bad...)
		rejected := fails(sinks.Reject, 400)
		rejected.Isolated = true // so they all overflow at once
		b.run(scripted(poison(rejected, bad...)), Options{})
		advance(time.Minute)
		stored, inLog := len(b.letters()), int(b.log.Shards()[0].Stats().BacklogRecords)
		if stored != 3 || stored+inLog < len(bad) {
			t.Errorf("of %d records, %d are in the store and %d in the log", len(bad), stored, inLog)
		}
		b.close()
	})
}
