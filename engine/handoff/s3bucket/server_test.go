//go:build servers && !nos3

package s3bucket

import (
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"github.com/weir-agent/weir/engine/handoff"
	"github.com/weir-agent/weir/internal/test/s3test"
)

func openOn(t *testing.T, server *s3test.Server) handoff.Bucket {
	b := open(t, Options{Bucket: "backlogs", Endpoint: server.URL(), Region: s3test.Region})
	t.Setenv("AWS_ACCESS_KEY_ID", s3test.AccessKey)
	t.Setenv("AWS_SECRET_ACCESS_KEY", s3test.SecretKey)
	return b
}

func TestTheContractOnARealServer(t *testing.T) {
	server := s3test.Start(t)
	server.MakeBucket("backlogs")
	b := openOn(t, server)
	checkContract(t, b)
	checkPages(t, b, 1005)
}

// Object Lock implies versioning.
func TestABucketWithObjectLockWorksAndKeepsOldVersions(t *testing.T) {
	server := s3test.StartMinIO(t)
	name := aws.String("backlogs")
	_, err := server.Client().CreateBucket(t.Context(), &s3.CreateBucketInput{
		Bucket: name, ObjectLockEnabledForBucket: aws.Bool(true),
	})
	if err != nil {
		t.Fatal(err)
	}
	_, err = server.Client().PutObjectLockConfiguration(t.Context(), &s3.PutObjectLockConfigurationInput{
		Bucket: name,
		ObjectLockConfiguration: &types.ObjectLockConfiguration{
			ObjectLockEnabled: types.ObjectLockEnabledEnabled,
			Rule: &types.ObjectLockRule{
				DefaultRetention: &types.DefaultRetention{Mode: types.ObjectLockRetentionModeGovernance, Days: aws.Int32(1)},
			},
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	b := openOn(t, server)
	if err := handoff.Probe(t.Context(), b, "host"); err != nil {
		t.Fatal(err)
	}
	if _, err := b.Put(t.Context(), "a/records", []byte("text"), handoff.Condition{}); err != nil {
		t.Fatal(err)
	}
	if old, err := b.OldVersion(t.Context()); old != "" || err != nil {
		t.Errorf("before the delete: %q and %v", old, err)
	}
	if err := b.Delete(t.Context(), "a/records"); err != nil {
		t.Fatal(err)
	}
	if old, err := b.OldVersion(t.Context()); old != "a/records" || err != nil {
		t.Errorf("after the delete: %q and %v", old, err)
	}
}
