//go:build !nos3

package s3sink

import (
	"testing"

	"github.com/weir-agent/weir/internal/test/s3test"
	"github.com/weir-agent/weir/sinks/httpsink"
	"github.com/weir-agent/weir/sinks/internal/auth"
	"github.com/weir-agent/weir/sinks/sinktest"
)

// An S3 server verifies the signatures of the HTTP sink.
func TestSignaturesOfTheHTTPSink(t *testing.T) {
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	server := s3test.Start(t)
	server.MakeBucket("signed")
	file := sinktest.File(t, "wrong")
	s := sinktest.Open(t, httpsink.New, httpsink.Options{
		URL: server.URL() + "/signed/a%20b/{id}", Method: "PUT", AWSService: "s3", AWSRegion: s3test.Region,
		AWS: auth.AWS{AccessKey: s3test.AccessKey, SecretKeyFile: file},
	})
	sinktest.WantReload(t, s, file, "SignatureDoesNotMatch", "sink.http.aws_secret_key_file: ", s3test.SecretKey)
	if n := len(server.Objects("signed")); n != 1 {
		t.Errorf("%d objects", n)
	}
}
