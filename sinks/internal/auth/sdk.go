//go:build !nos3

package auth

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/smithy-go/encoding/httpbinding"
	"github.com/aws/smithy-go/logging"

	"github.com/weir-agent/weir/internal/system/s3client"
	"github.com/weir-agent/weir/sinks/setup"
)

const hasSDK = true

// Keys is a source of AWS credentials. It is safe for concurrent use.
type Keys struct {
	opts    AWS
	section string
	chain   atomic.Pointer[aws.Config] // nil until it is needed
}

// Keys returns a source of credentials. It checks that the files can be read, and asks no server.
func (o AWS) Keys(section string) (k *Keys, err error) {
	k = &Keys{opts: o, section: section}
	if o.Set() {
		_, err = k.Get(context.Background())
	}
	return k, err
}

// Get returns the current credentials. It rereads their files.
func (k *Keys) Get(ctx context.Context) (key Key, err error) {
	fail := func(setting string, err error) (Key, error) {
		return Key{}, &setup.ConfigError{Section: k.section, Err: fmt.Errorf("%s: %w", setting, err)}
	}
	if key.ID = k.opts.AccessKey; key.ID != "" {
		if key.Secret, err = k.opts.secretKey().Read(); err != nil {
			return fail("aws_secret_key_file", err)
		}
		if key.SessionToken, err = k.opts.sessionToken().Read(); err != nil {
			return fail("aws_session_token_file", err)
		}
		return key, nil
	}
	limited, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	chain := k.chain.Load()
	if chain == nil {
		loaded, err := config.LoadDefaultConfig(limited, config.WithLogger(logging.Nop{}))
		if err != nil {
			return fail("aws_access_key: load the AWS configuration", err)
		}
		chain = &loaded
		k.chain.Store(chain)
	}
	c, err := s3client.WithoutOutput(chain.Credentials).Retrieve(limited)
	switch {
	case ctx.Err() != nil:
		return Key{}, context.Cause(ctx)
	case err != nil:
		k.Forget()
		return fail("aws_access_key: no credentials", err)
	}
	return Key{c.AccessKeyID, c.SecretAccessKey, c.SessionToken}, nil
}

// Forget makes the next Get reload the default chain, so that a corrected profile takes effect.
func (k *Keys) Forget() { k.chain.Store(nil) }

// Sign adds Signature Version 4 to r. It changes the header and the URL.
func (k Key) Sign(r *http.Request, body []byte, service, region string) error {
	sum := sha256.Sum256(body)
	hash := hex.EncodeToString(sum[:])
	r.Header.Set("X-Amz-Content-Sha256", hash)
	r.Header.Del("X-Amz-Security-Token") // of the client of a stored request
	if service == "s3" {                 // it verifies the path in its own notation
		r.URL.RawPath = httpbinding.EscapePath(r.URL.Path, false)
	}
	return v4.NewSigner(func(o *v4.SignerOptions) { o.DisableURIPathEscaping = service == "s3" }).SignHTTP(
		r.Context(), aws.Credentials{AccessKeyID: k.ID, SecretAccessKey: k.Secret, SessionToken: k.SessionToken},
		r, hash, service, region, time.Now())
}
