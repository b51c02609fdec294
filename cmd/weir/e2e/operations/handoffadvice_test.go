//go:build linux && servers

package operations

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/internal/test/s3test"
)

// handoffSite is a fleet with its own bucket, and an endpoint that fails.
type handoffSite struct {
	t      *testing.T
	server *s3test.Server
	bucket string
	app    *application
}

// pod starts a weir with an empty disk.
func (s handoffSite) pod(sinkName string) *advised {
	d := &advised{t: s.t, dir: s.t.TempDir(), env: []string{
		"AWS_ACCESS_KEY_ID=" + s3test.AccessKey, "AWS_SECRET_ACCESS_KEY=" + s3test.SecretKey,
		"AWS_EC2_METADATA_DISABLED=true",
	}}
	const settings = "deliver_before_exit = '1ms'\n[handoff]\nurl = '%s/%s/fleet?region=%s'\ninterval = '100ms'\n" +
		"[[sink]]\nname = %q\ntype = 'http'\n[sink.http]\nurl = %q\n"
	weirtest.WriteFile(s.t, d.dir+"/weir.toml",
		fmt.Sprintf(settings, s.server.URL(), s.bucket, s3test.Region, sinkName, s.app.URL))
	d.start()
	return d
}

// leaveBacklog has a weir leave one record in the bucket.
func (s handoffSite) leaveBacklog(sinkName string) {
	s.server.MakeBucket(s.bucket)
	d := s.pod(sinkName)
	weirtest.PushText(s.t, d.dir+"/weir-data", "fails")
	d.Stop()
	s.app.repair()
}

var handoffAdvice = map[string]func(handoffSite) *advised{
	"missing-bucket": func(s handoffSite) *advised {
		d := s.pod("api")
		weirtest.PushText(s.t, d.dir+"/weir-data", "fails")
		d.awaitAdvice("handoff_failing", admin.Warn, "would lose 1 record. Check the bucket")
		s.server.MakeBucket(s.bucket)
		d.Await("the copy", func() bool { return strings.Contains(d.run("status"), "1 record copied, 0 not yet") })
		s.app.repair()
		return d
	},
	"renamed-sink": func(s handoffSite) *advised {
		s.leaveBacklog("old")
		d := s.pod("new")
		d.awaitAdvice("handoff_unclaimed", admin.Warn, `a sink named "old" of type "http"`)
		job := s.pod("old")
		job.run("drain", "wait")
		job.Stop()
		s.app.await(d, "fails")
		return d
	},
	"damaged-object": func(s handoffSite) *advised {
		s.leaveBacklog("api")
		root := filepath.Join(s.server.Dir, s.bucket)
		files, err := filepath.Glob(root + "/fleet/*/*")
		if err != nil || len(files) != 1 {
			s.t.Fatalf("the backlog has the objects %q: %v", files, err)
		}
		if err := os.WriteFile(files[0], []byte("garbage"), 0o600); err != nil {
			s.t.Fatal(err)
		}
		d := s.pod("api")
		d.awaitAdvice("handoff_refused", admin.Warn, filepath.Base(files[0]))
		key := strings.TrimPrefix(files[0], root+"/")
		_, err = s.server.Client().DeleteObject(s.t.Context(), &s3.DeleteObjectInput{Bucket: &s.bucket, Key: &key})
		if err != nil {
			s.t.Fatal(err)
		}
		return d
	},
}

// This follows docs/operations/runbook.md, "The hand-off needs attention".
func TestAdviceOnTheHandoff(t *testing.T) {
	t.Parallel()
	for name, follow := range handoffAdvice {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := follow(handoffSite{t: t, server: s3test.Start(t), bucket: name, app: newApplication(t)})
			d.awaitGreen()
		})
	}
}

// It takes as long as a lease.
func TestAnAdoptionFromAnExpiredLeaseIsShownAndCounted(t *testing.T) {
	t.Parallel()
	s := handoffSite{t: t, server: s3test.Start(t), bucket: "expired", app: newApplication(t)}
	s.server.MakeBucket(s.bucket)
	killed := s.pod("api")
	weirtest.PushText(t, killed.dir+"/weir-data", "fails")
	killed.until("the copy", func(st admin.Status) bool { return st.Handoff.CopiedRecords == 1 })
	killed.Kill()
	s.app.repair()

	d := s.pod("api")
	d.awaitAdvice("handoff_lease_expired", admin.Warn, "may be lost")
	if n := weirtest.SeriesOf(t, weirtest.PageOf(d.Process))["weir_handoff_expired_adoptions_total"]; n != 1 {
		t.Errorf("the metrics count %v adoptions from an expired lease, want 1", n)
	}
	s.app.await(d, "fails")
}
