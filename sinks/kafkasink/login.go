//go:build !nokafka

package kafkasink

import (
	"context"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/aws"
	"github.com/twmb/franz-go/pkg/sasl/oauth"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/weir-agent/weir/sinks/setup"
)

// mechanism returns the SASL mechanism of one producer, or nil. It rereads its files for each
// connection, and fetches tokens through conns. A refused login ends the producer, and so its tokens.
func (o *Options) mechanism(conns *setup.Conns) (sasl.Mechanism, error) {
	switch {
	case o.SASL == SASLNone:
		return nil, nil
	case o.SASL == SASLMSKIAM:
		keys, err := o.AWS.Keys(section)
		return aws.ManagedStreamingIAM(func(ctx context.Context) (aws.Auth, error) {
			key, err := keys.Get(ctx)
			return aws.Auth{AccessKey: key.ID, SecretKey: key.Secret, SessionToken: key.SessionToken}, err
		}), err
	case o.OAuth.Set():
		tokens, err := o.OAuth.Tokens(section, o.CAFile, conns)
		return oauth.Oauth(func(ctx context.Context) (oauth.Auth, error) {
			token, _, err := tokens.Get(ctx)
			return oauth.Auth{Token: token, Extensions: o.extensions()}, err
		}), err
	case o.SASL == SASLOAuth:
		return oauth.Oauth(func(context.Context) (oauth.Auth, error) {
			token, err := o.token().Read()
			if err != nil {
				err = &setup.ConfigError{Section: section, Err: fmt.Errorf("token_file: %w", err)}
			}
			return oauth.Auth{Token: strings.TrimSpace(token), Extensions: o.extensions()}, err
		}), nil
	}
	return o.passwordMechanism(), nil
}

func (o *Options) passwordMechanism() sasl.Mechanism {
	password := func() (string, error) {
		p, err := o.password().Read()
		if err != nil {
			return "", &setup.ConfigError{Section: section, Err: fmt.Errorf("password_file: %w", err)}
		}
		return p, nil
	}
	if o.SASL == SASLPlain {
		return plain.Plain(func(context.Context) (plain.Auth, error) {
			p, err := password()
			return plain.Auth{User: o.Username, Pass: p}, err
		})
	}
	auth := func(context.Context) (scram.Auth, error) {
		p, err := password()
		return scram.Auth{User: o.Username, Pass: p}, err
	}
	if o.SASL == SASLScram256 {
		return scram.Sha256(auth)
	}
	return scram.Sha512(auth)
}

// checkFiles checks that the credential and TLS files can be loaded.
func (o *Options) checkFiles() error {
	if _, err := o.password().Read(); err != nil {
		return &setup.ConfigError{Section: section, Err: fmt.Errorf("password_file: %w", err)}
	}
	if _, err := o.token().Read(); err != nil {
		return &setup.ConfigError{Section: section, Err: fmt.Errorf("token_file: %w", err)}
	}
	if _, err := o.mechanism(nil); err != nil {
		return err
	}
	if _, err := o.tlsFiles().Config(); err != nil {
		return &setup.ConfigError{Section: section, Err: err}
	}
	return nil
}
