//go:build !nos3

package s3sink

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/weir-agent/weir/internal/setting/secret"
	"github.com/weir-agent/weir/internal/system/s3client"
	"github.com/weir-agent/weir/sinks/setup"
)

// maxResponseBytes bounds a response, which the SDK reads into memory.
const maxResponseBytes = 1 << 20

// files holds the contents of the configured files and environment variables.
type files struct{ secretKey, sessionToken, authorities string }

func (o *Options) read() (files, error) {
	var f files
	var err error
	if f.secretKey, err = o.secretKey().Read(); err != nil {
		return f, &setup.ConfigError{Section: section, Err: fmt.Errorf("secret_key_file: %w", err)}
	}
	if f.sessionToken, err = o.sessionToken().Read(); err != nil {
		return f, &setup.ConfigError{Section: section, Err: fmt.Errorf("session_token_file: %w", err)}
	}
	if o.CAFile != "" {
		ca, err := secret.ReadFile(o.CAFile)
		if err != nil {
			return f, &setup.ConfigError{Section: section, Err: fmt.Errorf("ca_file: %w", err)}
		}
		f.authorities = string(ca)
	}
	return f, nil
}

// client is an S3 client built from one version of the files.
type client struct {
	files     files
	api       *s3.Client
	creds     aws.CredentialsProvider
	region    string
	transport *http.Transport
}

// client returns a client for the current contents of the files. It does not connect.
func (s *Sink) client(ctx context.Context) (*client, error) {
	f, err := s.opts.read()
	if err != nil {
		return nil, err
	}
	s.mu.Lock()
	c := s.current
	s.mu.Unlock()
	if c != nil && c.files == f {
		return c, nil
	}
	c, err = s.newClient(ctx, f)
	if err != nil {
		return nil, err
	}
	s.replace(c)
	return c, nil
}

// replace sets the client for the next attempt. c may be nil.
func (s *Sink) replace(c *client) {
	s.mu.Lock()
	old := s.current
	s.current = c
	s.mu.Unlock()
	if old != nil {
		old.transport.CloseIdleConnections() // busy connections close after idleTimeout at the latest
	}
}

func (s *Sink) newClient(ctx context.Context, f files) (*client, error) {
	o := &s.opts
	tls, err := secret.TLS{CAFile: o.CAFile}.Config()
	if err != nil {
		return nil, &setup.ConfigError{Section: section, Err: err}
	}
	options := s3client.Options{
		Endpoint: o.Endpoint, Region: o.Region, PathStyle: o.PathStyle,
		Dial: s.conns.Dial, TLS: tls, HandshakeTimeout: o.ConnectTimeout, MaxResponseBytes: maxResponseBytes,
	}
	if o.AccessKey != "" {
		options.Credentials = credentials.NewStaticCredentialsProvider(o.AccessKey, f.secretKey, f.sessionToken)
	}
	c, err := s3client.New(ctx, options)
	if errors.Is(err, s3client.ErrNoRegion) {
		return nil, &setup.ConfigError{Section: section, Err: fmt.Errorf("region: %w", err)}
	}
	if err != nil {
		return nil, &setup.ConfigError{Section: section, Err: fmt.Errorf("access_key: %w", err)}
	}
	return &client{files: f, api: c.API, creds: c.Credentials, region: c.Region, transport: c.Transport}, nil
}
