package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/cmd/weir/internal/history"
	"github.com/weir-agent/weir/cmd/weir/internal/replay"
)

func TestAnEmptyRangeGetsAdviceForItsCause(t *testing.T) {
	for want, earlier := range map[string]*replay.Earlier{
		"Check the dates":    nil,
		"use the safe start": {Cause: history.InBacklog},
	} {
		var out strings.Builder
		o := replay.Options{Since: time.Unix(1, 0)}
		err := new(replayFlags).printResult(streams{out: &out, err: &out}, &replay.Plan{}, replay.Result{}, o, earlier, "")
		if err != nil || !strings.Contains(out.String(), want) || strings.Count(out.String(), "warning") != 1 {
			t.Errorf("got %q and %v, want only %q", out.String(), err, want)
		}
	}
}

func TestWhatAReplayLeavesOutIsNotAllCalledALoss(t *testing.T) {
	for _, hasFiltered := range []bool{false, true} {
		var out strings.Builder
		printUndelivered(&out, replay.Undelivered{GivenUp: 3}, hasFiltered)
		got := out.String()
		if !strings.Contains(got, "or withdrawn records") || strings.Contains(got, "rules do not select") != hasFiltered {
			t.Errorf("with filtered records %t, got %q", hasFiltered, got)
		}
	}
}
