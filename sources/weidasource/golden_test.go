package weidasource

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-agent/weir/internal/format/uplink"
	"github.com/weir-agent/weir/sources"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/vfs"
)

func TestGoldenHubsRecognizeResends(t *testing.T) {
	for name, golden := range map[string]string{
		"version 1":     "97b3ac6d-forwarded",
		"only progress": "81a73336-forwarded",
		"only the file": "81a73336-forwarded",

		"only progress, of 1.3.0": "77adef63-forwarded",
		"only the file, of 1.3.0": "77adef63-forwarded",
		"only progress, of 1.4.0": "1f0a5c58-forwarded",
		"only the file, of 1.4.0": "1f0a5c58-forwarded",
		"only progress, of 1.5.0": "123c9db8-forwarded",
		"only the file, of 1.5.0": "123c9db8-forwarded",
		"only progress, of 1.6.0": "3cfc378f-forwarded",
		"only the file, of 1.6.0": "3cfc378f-forwarded",
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			must(0, os.CopyFS(dir, os.DirFS(filepath.Join("../../internal/test/released/testdata", golden, "data"))))
			must(0, os.Chmod(dir, 0o700))
			log := must(wab.Open(dir, wab.Options{SegmentBytes: wab.MinSegmentBytes, Sources: true}))
			defer log.Close()
			shard, data := log.Shards()[0], must(vfs.OpenShared(dir))
			defer data.Close()
			switch part, _, _ := strings.Cut(name, ","); part {
			case "only progress":
				must(0, os.Remove(must(filepath.Glob(dir + "/source-weida-*"))[0]))
			case "only the file":
				for _, p := range shard.Progress("source.weida weida digests") {
					must(0, shard.SetProgress(wab.Progress{Writer: p.Writer}))
				}
			}
			s := newStore(Hub{
				Name: "weida", Log: shard, Data: data, MaxBytes: log.MaxBytes, UsedBytes: log.UsedBytes,
				Downstream: &testHub{log: log},
				Route:      func(string) sources.Log { return sources.Tagged(shard, 1) }, Logger: slog.Default(),
			})
			defer s.known.close()

			h := &testHub{log: log}
			reader := shard.NewReader(wab.Position{})
			defer reader.Close()
			var resent []uplink.Record
			for _, r := range must(reader.Next(nil, 10, 1<<20, wab.Position{})) {
				resent = append(resent, must(new(uplink.Envelopes).Parse(bytes.Clone(r.Payload))))
			}
			resent[1].Payload = []byte("after a snapshot")
			must(s.append(resent).wait())
			must(s.append(through("another route", resent[:1])).wait())
			if got := h.records(); len(got) != 3 || string(got[2].Payload) != "after a snapshot" {
				t.Errorf("the hub has %v", got)
			}
		})
	}
}
