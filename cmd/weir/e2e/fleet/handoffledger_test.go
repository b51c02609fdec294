//go:build unix && servers && !nos3

package fleet

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	weir "github.com/weir-agent/weir/clients/go"
	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
	"github.com/weir-agent/weir/internal/test/ledger"
	"github.com/weir-agent/weir/internal/test/s3test"
)

// TestLedgerOfTheHandoff replaces six pods during an outage, in turn by SIGTERM and by SIGKILL, and deletes their
// disks. The S3 server is killed once too. Each record must arrive once, in its pod's order and under the id of its
// ack, unless the status had not shown it as copied before a SIGKILL.
func TestLedgerOfTheHandoff(t *testing.T) {
	t.Parallel()
	for kind, start := range s3test.Kinds() {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			checkLedgerOfTheHandoff(t, start(t))
		})
	}
}

func checkLedgerOfTheHandoff(t *testing.T, server *s3test.Server) {
	server.MakeBucket("backlogs")
	d := newDeployment(t, server.URL()+"/backlogs/fleet?region="+s3test.Region, "KEY="+strings.Repeat("5a", 32),
		"WEIR_WAB_KEY_ENV=KEY", "AWS_ACCESS_KEY_ID="+s3test.AccessKey, "AWS_SECRET_ACCESS_KEY="+s3test.SecretKey)
	config := strings.Replace(d.config("api"), "shutdown_timeout = '3s'", "shutdown_timeout = '1m'", 1)

	var feeder weirtest.Feeder
	pushedBy := map[*handoffPod][]string{}
	push := func(p *handoffPod, records int, isPromised bool) {
		client := weir.New(weir.Options{Path: filepath.Join(p.data(), "weir.sock")})
		defer client.Close()
		for range records {
			name, payload := feeder.Next()
			at, err := client.PushTracked(t.Context(), weir.Durable, payload)
			if err != nil {
				t.Fatal(err)
			}
			pushedBy[p] = append(pushedBy[p], name)
			if isPromised {
				feeder.Ack(name, at.ID.String())
			}
		}
	}

	pods := []*handoffPod{d.newPod(config), d.newPod(config)}
	for i := range 6 {
		for _, p := range pods {
			push(p, 100, true)
		}
		if i == 2 {
			server.Kill()
			push(pods[0], 100, true) // The acks do not wait for the bucket.
			server.Run()
		}
		leaving := pods[0]
		if i%2 == 0 {
			leaving.wantStop(0)
		} else {
			leaving.awaitCopies()
			push(leaving, 10, false)
			leaving.Kill()
		}
		if err := os.RemoveAll(leaving.dir); err != nil {
			t.Fatal(err)
		}
		pods = append(pods[1:], d.newPod(config))
	}
	for _, o := range server.Objects("backlogs") {
		isEncrypted := len(o.Data) > 16 && string(o.Data[12:16]) != "\x00\x00\x00\x00"
		if !isEncrypted && !strings.HasSuffix(o.Name, ".lease") {
			t.Errorf("%s is not encrypted", o.Name)
		}
	}

	d.setDown(false)
	for _, p := range pods {
		p.want(0, "everything is delivered\n", "drain wait --strict --timeout "+weirtest.WaitTimeout.String())
	}
	result := ledger.Balance(&feeder.Sent, &d.arrived)
	t.Log(result)
	if err := result.Err(); err != nil || result.Duplicates > 0 {
		t.Errorf("%d duplicates, and %v", result.Duplicates, err)
	}
	if left := server.Objects("backlogs"); len(left) > 0 {
		t.Errorf("the bucket still has %d objects, such as %s", len(left), left[0].Name)
	}
	arrival := map[string]int{}
	for i, payload := range d.order {
		arrival[ledger.NameOf(payload)] = i + 1
	}
	for _, names := range pushedBy {
		names = slices.DeleteFunc(names, func(name string) bool { return arrival[name] == 0 })
		if !slices.IsSortedFunc(names, func(a, b string) int { return arrival[a] - arrival[b] }) {
			t.Errorf("the records of the pod that began with %s arrived out of order", names[0])
		}
	}
}

func TestAnErasureFailsWhileTheBucketKeepsOldVersions(t *testing.T) {
	t.Parallel()
	server := s3test.StartMinIO(t)
	server.MakeBucket("backlogs")
	_, err := server.Client().PutBucketVersioning(t.Context(), &s3.PutBucketVersioningInput{
		Bucket:                  new("backlogs"),
		VersioningConfiguration: &types.VersioningConfiguration{Status: types.BucketVersioningStatusEnabled},
	})
	if err != nil {
		t.Fatal(err)
	}
	d := newDeployment(t, server.URL()+"/backlogs/fleet?region="+s3test.Region,
		"AWS_ACCESS_KEY_ID="+s3test.AccessKey, "AWS_SECRET_ACCESS_KEY="+s3test.SecretKey)
	p := d.newPod(d.config("api"))
	p.want(0, "erased", "erase --yes")
	p.push("a").awaitCopies()
	d.setDown(false)
	p.want(0, "everything is delivered\n", "drain wait --strict")
	p.want(1, "because it keeps old versions", "erase --yes")

	// The server still lists the emptied folder.
	p.wantStop(0)
	d.newPod(d.config("renamed")).want(0, "everything is delivered\n", "drain wait --strict")
}
