//go:build !nokafka

package kafkasink

import (
	"testing"
	"time"

	"github.com/weir-agent/weir/sinks/sinktest"
)

func TestTimestampIsAppendTime(t *testing.T) {
	r := sinktest.BatchOf("a").Records[0]
	r.Appended = time.Date(2026, 12, 1, 9, 11, 12, 0, time.UTC)
	if got := new(Sink).recordOf("t", 0, 0, &r).Timestamp; !got.Equal(r.Appended) {
		t.Errorf("the timestamp is %v, want %v", got, r.Appended)
	}
}
