package cli

import (
	"testing"

	"github.com/weir-agent/weir/cmd/weir/internal/config"
	"github.com/weir-agent/weir/internal/setting"
	"github.com/weir-agent/weir/internal/test/launchtest"
)

func TestTheStatusShowsAReplayUnderItsSink(t *testing.T) {
	pickyDaemon(t, "", "raw", "good\n")
	cfg, err := config.Load(setting.Source{File: "weir.toml"})
	must(t, err)
	to, err := new(replayFlags).destination(&cfg)
	must(t, err)
	_, unlink := linkToDaemon(t.Context(), cfg.Admin.Socket, to)
	defer unlink()
	launchtest.Until(t, "the replay's report", func() bool {
		replays := status(t).Replays
		return len(replays) > 0 && replays[0].Sink == config.DefaultName
	})
}
