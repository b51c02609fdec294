package config

import (
	"strings"
	"testing"

	"github.com/weir-agent/weir/internal/setting"
	"github.com/weir-agent/weir/sinks/s3sink"
)

const handoffSink = "[sink]\ntype = \"http\"\n[sink.http]\nurl = \"http://127.0.0.1:1/\"\n"

func TestHandoffURLNamesABucketAndAPrefix(t *testing.T) {
	for url, want := range map[string]HandoffBucket{
		"s3://backlogs": {Name: "backlogs"},
		"s3://backlogs/orders/?region=eu-central-1": {Name: "backlogs", Region: "eu-central-1", Prefix: "orders/"},
		"http://127.0.0.1:9000/backlogs/a/b": {
			Name: "backlogs", Endpoint: "http://127.0.0.1:9000", PathStyle: true, Prefix: "a/b/",
		},
		"https://backlogs.s3.eu-west-1.amazonaws.com/orders": {
			Name: "backlogs", Endpoint: "https://s3.eu-west-1.amazonaws.com", Region: "eu-west-1", Prefix: "orders/",
		},
	} {
		got, err := (&Handoff{URL: url}).Bucket()
		if err != nil || got != want {
			t.Errorf("%s: got %+v and %v, want %+v", url, got, err, want)
		}
	}
}

func TestInvalidHandoffURLsAreRefusedWithoutQuotingThem(t *testing.T) {
	for url, want := range map[string]string{
		"backlogs/hunter2":                          "must have the form",
		"ftp://host/hunter2":                        "must have the form",
		"https://host":                              "must have the form",
		"s3://backlogs/x?token=hunter2":             "must have the form",
		"s3://key:hunter2@backlogs/x":               "contains credentials",
		"s3://b/x?aws_secret_access_key=hunter2":    "",
		"s3://backlogs/a//hunter2":                  "path element",
		"s3://backlogs/a/../hunter2":                "path element",
		"s3://backlogs/{host}/hunter2":              "other characters",
		"s3://backlogs/hunter2\n":                   "invisible",
		"s3://backlogs/" + strings.Repeat("x", 600): "the limit is 512",
	} {
		_, err := (&Handoff{URL: url}).Bucket()
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%.60q: got %v, want %q", url, err, want)
		}
	}
}

// loadWithHandoff loads a file, with the hand-off's URL in the environment.
func loadWithHandoff(t *testing.T, text string) (Config, error) {
	if !s3sink.Built {
		t.Skip("this build has no S3 client")
	}
	return Load(setting.Source{Env: []string{"WEIR_HANDOFF_URL=s3://backlogs/orders", "WEIR_CONFIG_TEXT=" + text}})
}

func TestHandoffRefusesSinksThatEndOnThisMachine(t *testing.T) {
	for _, text := range []string{
		"[sink]\ntype = \"file\"\n",
		"[sink]\ntype = \"discard\"\n",
		strings.Replace(handoffSink, "[sink]", "[[sink]]", 1) + "[[sink]]\ntype = \"file\"\n",
	} {
		_, err := loadWithHandoff(t, text)
		if err == nil || !strings.Contains(err.Error(), "cannot be used with [handoff]") {
			t.Errorf("%q: got %v", text, err)
		}
	}
}

func TestHandoffRefusesEncryptionAndTrustThatCannotWork(t *testing.T) {
	if !s3sink.Built {
		t.Skip("this build has no S3 client")
	}
	for settings, want := range map[string]string{
		"url = 's3://b'\nencryption = 'kms'":                      "handoff.encryption",
		"url = 's3://b'\nkms_key = 'k'":                           `needs encryption = "aws:kms"`,
		"url = 's3://b'\nencryption = 'aws:kms'\nkms_key = 'a b'": "contains spaces",
		"url = 'http://127.0.0.1:1/b'\nca_file = 'ca.pem'":        "has no TLS",
	} {
		_, err := Load(setting.Source{Env: []string{"WEIR_CONFIG_TEXT=[handoff]\n" + settings + "\n" + handoffSink}})
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", settings, err, want)
		}
	}
}

func TestCheckSaysWhatAHandoffDoesNotPromise(t *testing.T) {
	const ofLinger = "even while the endpoint is healthy"
	for linger, wantsWarning := range map[string]bool{"100ms": false, "2s": true} {
		c, err := loadWithHandoff(t, "[drain]\nlinger = \""+linger+"\"\n"+handoffSink)
		if err != nil {
			t.Fatal(err)
		}
		var out strings.Builder
		if err := c.PrintSample(&out); err != nil {
			t.Fatal(err)
		}
		saysOrder := strings.Contains(out.String(), "no order between pods")
		if !saysOrder || strings.Contains(out.String(), ofLinger) != wantsWarning {
			t.Errorf("with a linger of %s, the check prints:\n%s", linger, &out)
		}
	}
}
