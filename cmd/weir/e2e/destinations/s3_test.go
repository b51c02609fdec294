//go:build servers

package destinations

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
	"github.com/weir-agent/weir/internal/test/s3test"
	"github.com/weir-agent/weir/sinks/sinktest"
)

// TestLedgerOfS3 checks that every acked record is in some object. A record can be in two if its
// batch was split after two lost responses; readers deduplicate by id.
func TestLedgerOfS3(t *testing.T) {
	for _, tc := range []struct{ format, compression string }{{"jsonl", "zstd"}, {"length", "gzip"}} {
		t.Run(tc.format, func(t *testing.T) {
			t.Parallel()
			server := s3test.Start(t)
			server.MakeBucket("records")
			sinkLedger(t, engine{
				config: fmt.Sprintf("[sink]\ntype = \"s3\"\n[sink.s3]\nbucket = \"records\"\nendpoint = %q\nregion "+
					"= %q\npath_style = true\naccess_key = %q\nsecret_key_file = %q\nformat = %q\ncompression = %q\n",
					server.URL(), s3test.Region, s3test.AccessKey, s3test.SecretFile(t), tc.format, tc.compression),
				keepsDuplicates: true, dropsIDs: tc.format == "length",
				kill: server.Kill, start: server.Run,
				all: func() (rows []sinktest.Stored) {
					objects := server.Objects("records")
					for _, o := range objects {
						for _, r := range s3test.Records(t, o) {
							rows = append(rows, sinktest.Stored{ID: r.ID, Payload: r.Payload})
						}
					}
					t.Logf("%d objects", len(objects))
					return rows
				},
			})
		})
	}
}

// A missing bucket holds delivery, which is reported without leaking the secret. The records are
// delivered after a reload with the right bucket.
func TestHeldByS3UntilReload(t *testing.T) {
	server := s3test.Start(t)
	server.MakeBucket("records")
	base, secret := t.TempDir(), s3test.SecretFile(t)
	dir, file := filepath.Join(base, "data"), filepath.Join(base, "weir.toml")
	text := func(bucket string) string {
		return weirtest.SinkDrain +
			fmt.Sprintf("[sink]\ntype = \"s3\"\n[sink.s3]\nbucket = %q\nendpoint = %q\nregion = %q\npath_style = "+
				"true\naccess_key = %q\nsecret_key_file = %q\nprefix = \"of/{shard}/\"\n",
				bucket, server.URL(), s3test.Region, s3test.AccessKey, secret)
	}
	weirtest.WriteFile(t, file, text("wrong-name"))
	p := weirtest.Start(t, dir, "--config", file)
	weirtest.PushText(t, dir, "one")
	st := weirtest.Await(t, dir, func(s weirtest.ShownStatus) bool { return s.Shards[0].Drain.State == "held" })
	if got := st.Shards[0].Drain.LastError; !strings.Contains(got, "404 NoSuchBucket") {
		t.Errorf("held with %q", got)
	}
	weirtest.WriteFile(t, file, text("records"))
	if out, err := weirtest.Run(t, dir, "reload"); err != nil || out != "changed: sink.s3.bucket\n" {
		t.Errorf("reload: %v, %q", err, out)
	}
	weirtest.Await(t, dir, func(s weirtest.ShownStatus) bool { return s.Backlog == 0 && s.Shards[0].Drain.Delivered == 1 })
	if code := p.Stop(); code != 0 {
		t.Errorf("exit status %d", code)
	}
	if strings.Contains(p.Log.String(), s3test.SecretKey) {
		t.Errorf("the log leaks the secret:\n%s", p.Log)
	}
	if want := "sink=s3 to=\"" + server.URL() + " s3://wrong-name/of/{shard}/\""; !strings.Contains(p.Log.String(),
		want) {
		t.Errorf("the log does not show where records go, %s:\n%s", want, p.Log)
	}
	if got := server.Objects("records"); len(got) != 1 ||
		!strings.HasPrefix(got[0].Name, "of/0/shard_00-seg_00000001-") {
		t.Errorf("%+v", got)
	}
}
