package auth

import (
	"github.com/weir-agent/weir/internal/setting"
	"github.com/weir-agent/weir/internal/setting/secret"
)

// AWS configures AWS credentials. Without AccessKey, they come from the SDK's default chain.
type AWS struct {
	AccessKey                         string
	SecretKeyFile, SecretKeyEnv       string
	SessionTokenFile, SessionTokenEnv string
}

// Key is one set of AWS credentials.
type Key struct{ ID, Secret, SessionToken string }

// Declare declares the settings aws_*.
func (o *AWS) Declare(s *setting.Section) {
	s.Text("aws_access_key", &o.AccessKey, "", "AWS access key id. Empty: the default AWS credential chain.")
	secret.Declare(s, "aws_secret_key", "the AWS secret key", &o.SecretKeyFile, &o.SecretKeyEnv)
	secret.Declare(s, "aws_session_token", "the AWS session token", &o.SessionTokenFile, &o.SessionTokenEnv)
}

// Set reports whether any setting is made.
func (o AWS) Set() bool { return o != AWS{} }

func (o AWS) secretKey() secret.Text {
	return secret.Text{File: o.SecretKeyFile, Env: o.SecretKeyEnv}
}

func (o AWS) sessionToken() secret.Text {
	return secret.Text{File: o.SessionTokenFile, Env: o.SessionTokenEnv}
}

// Check validates the settings and adds any errors to f. key is the setting that asks for AWS.
func (o AWS) Check(f *setting.Faults, key string) {
	f.If(!hasSDK, key, "needs the AWS SDK, which was left out of this build of weir (build tag nos3)")
	f.If(o.Set() && o.AccessKey == "", "aws_access_key", "is required with a secret key or session token")
	f.If(o.AccessKey != "" && !o.secretKey().Set(), "aws_secret_key_file",
		"or aws_secret_key_env is required with aws_access_key")
	o.secretKey().Check(f, "aws_secret_key")
	o.sessionToken().Check(f, "aws_session_token")
}
