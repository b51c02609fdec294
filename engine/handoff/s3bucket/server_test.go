//go:build servers && !nos3

package s3bucket

import (
	"testing"

	"github.com/weir-agent/weir/internal/test/s3test"
)

func TestTheContractOnARealServer(t *testing.T) {
	server := s3test.Start(t)
	server.MakeBucket("backlogs")
	b := open(t, Options{Bucket: "backlogs", Endpoint: server.URL(), Region: s3test.Region})
	t.Setenv("AWS_ACCESS_KEY_ID", s3test.AccessKey)
	t.Setenv("AWS_SECRET_ACCESS_KEY", s3test.SecretKey)
	checkContract(t, b)
	checkPages(t, b, 1005)
}
