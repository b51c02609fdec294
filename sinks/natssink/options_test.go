package natssink

import (
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/sinks/sinktest"
)

func TestOptionsCheck(t *testing.T) {
	t.Setenv("NATSSINK_TEST_SET", "x")
	good := Options{
		URL: "nats://a:4222,tls://b", Subject: "s.{shard}.{host}", Username: "u",
		PasswordEnv: "NATSSINK_TEST_SET",
	}
	sinktest.WantCheckErrors(t, good, map[string]struct {
		Change func(o *Options)
		Want   string
	}{
		"no url": {func(o *Options) { o.URL = "" }, "sink.nats.url: is required"},
		"scheme": {
			func(o *Options) { o.URL = "nats://a,http://b" },
			"sink.nats.url: address 2 must start with nats:// or tls://",
		},
		"no host": {func(o *Options) { o.URL = "nats://:4222" }, "sink.nats.url: address 1 has no host"},
		"password in url": {
			func(o *Options) { o.URL = "nats://u:p@a" },
			"sink.nats.url: address 1 contains a user or password: use sink.nats.username and sink.nats.password_file",
		},
		"path in url": {
			func(o *Options) { o.URL = "nats://a/b" },
			"sink.nats.url: address 1 has more than host and port",
		},
		"not a url":  {func(o *Options) { o.URL = "nats://a:b" }, "sink.nats.url: address 1 is not a URL"},
		"no subject": {func(o *Options) { o.Subject = "" }, "sink.nats.subject: is required"},
		"wildcard": {
			func(o *Options) { o.Subject = "s.>" },
			`sink.nats.subject: "s.>" must be a valid subject without wildcards`,
		},
		"empty token": {
			func(o *Options) { o.Subject = "s..x" },
			`sink.nats.subject: "s..x" must be a valid subject without wildcards`,
		},
		"unknown word": {
			func(o *Options) { o.Subject = "s..{id}" },
			`sink.nats.subject: "s..{id}" must be a valid subject without wildcards`,
		},
		"stream": {
			func(o *Options) { o.Stream = "a b" },
			`sink.nats.stream: "a b" is not a valid stream name`,
		},
		"inbox": {
			func(o *Options) { o.InboxPrefix = "_IN.*" },
			`sink.nats.inbox_prefix: "_IN.*" must be a valid subject without wildcards`,
		},
		"two logins": {
			func(o *Options) { o.NkeyFile = "f" },
			"sink.nats.credentials_file: is one of four ways to log in (credentials_file, nkey_file, token, " +
				"username): use one",
		},
		"password without user": {
			func(o *Options) { o.Username = "" },
			"sink.nats.username: is required with a password",
		},
		"two passwords": {
			func(o *Options) { o.PasswordFile = "f" },
			"sink.nats.password_file: cannot be combined with password_env",
		},
		"empty variable": {
			func(o *Options) { o.PasswordEnv = "NATSSINK_TEST_UNSET" },
			"sink.nats.password_env: the variable NATSSINK_TEST_UNSET is empty or not set",
		},
		"key without cert": {
			func(o *Options) { o.KeyFile = "f" },
			"sink.nats.cert_file: must be set together with key_file",
		},
		"pending": {
			func(o *Options) { o.MaxPending = -1 },
			"sink.nats.max_pending: -1 is not between 1 and 65536",
		},
		"timeout": {
			func(o *Options) { o.AckTimeout = -time.Second },
			"sink.nats.ack_timeout: -1s is negative",
		},
	})
	if err := (Options{}).Check(); err == nil || strings.Count(err.Error(), "\n") != 1 {
		t.Errorf("got %v, want two errors", err)
	}
}
