//go:build !nokafka && !nos3

package kafkasink

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/weir-agent/weir/sinks/internal/auth"
	"github.com/weir-agent/weir/sinks/sinktest"
)

// No broker outside AWS knows the mechanism, so this reads its first message. Nothing is dialed.
func TestMSKLogin(t *testing.T) {
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	t.Setenv("AWS_REGION", "eu-west-1")
	s := sinktest.Open(t, New, Options{Brokers: "127.0.0.1:1", Topic: "t", SASL: SASLMSKIAM, AWS: auth.AWS{
		AccessKey: "KEY", SecretKeyFile: sinktest.File(t, "secret"), SessionTokenFile: sinktest.File(t, "session\n"),
	}})
	m, err := s.opts.mechanism(nil)
	if err != nil {
		t.Fatal(err)
	}
	_, first, err := m.Authenticate(t.Context(), s.opts.Brokers)
	var got map[string]string
	if err != nil || json.Unmarshal(first, &got) != nil || m.Name() != "AWS_MSK_IAM" || !s.opts.TLS ||
		!strings.HasPrefix(got["x-amz-credential"], "KEY/") || got["x-amz-security-token"] != "session" ||
		!strings.HasSuffix(got["x-amz-credential"], "/eu-west-1/kafka-cluster/aws4_request") {
		t.Errorf("%s, %v", first, err)
	}
}
