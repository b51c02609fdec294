//go:build !nonats

package natssink

import (
	"testing"
	"time"

	"github.com/weir-agent/weir/sinks/sinktest"
)

func TestMessageCarriesAppendTime(t *testing.T) {
	r := sinktest.BatchOf("a").Records[0]
	r.Appended = time.Date(2026, 12, 1, 9, 11, 12, 0, time.UTC)
	if got := new(Sink).message("s", &r).Header.Get(AppendedHeader); got != "2026-12-01T09:11:12Z" {
		t.Errorf("%s is %q, want 2026-12-01T09:11:12Z", AppendedHeader, got)
	}
}
