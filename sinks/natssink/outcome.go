//go:build !nonats

package natssink

import (
	"errors"
	"fmt"
	"net/http"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/nats-io/nkeys"

	"github.com/weir-agent/weir/internal/setting/secret"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/setup"
)

// JetStream error codes that the client library does not define.
const (
	codeHeaderTooLarge  jetstream.ErrorCode = 10097
	codeAccountResource jetstream.ErrorCode = 10002
)

// nkeyOption returns the option that logs in with the seed in a file.
func nkeyOption(file string) (nats.Option, error) {
	text, err := secret.ReadFile(file)
	if err != nil {
		return nil, err
	}
	pair, err := nkeys.ParseDecoratedUserNKey(text)
	if err != nil {
		return nil, err
	}
	public, err := pair.PublicKey()
	return nats.Nkey(public, pair.Sign), err
}

// authOptions reads the credential and TLS files and returns the corresponding client options.
func (o *Options) authOptions() ([]nats.Option, error) {
	var opts []nats.Option
	fail := func(key string, err error) ([]nats.Option, error) {
		return nil, &setup.ConfigError{Section: section, Err: fmt.Errorf("%s: %w", key, err)}
	}
	switch {
	case o.CredentialsFile != "":
		text, err := secret.ReadFile(o.CredentialsFile)
		if err == nil {
			_, err = nkeys.ParseDecoratedJWT(text)
		}
		if err == nil {
			_, err = nkeys.ParseDecoratedUserNKey(text)
		}
		if err != nil {
			return fail("credentials_file", err)
		}
		opts = append(opts, nats.UserCredentialBytes(text))
	case o.NkeyFile != "":
		opt, err := nkeyOption(o.NkeyFile)
		if err != nil {
			return fail("nkey_file", err)
		}
		opts = append(opts, opt)
	case o.token().Set():
		token, err := o.token().Read()
		if err != nil {
			return fail("token_file", err)
		}
		opts = append(opts, nats.Token(token))
	case o.Username != "":
		password, err := o.password().Read()
		if err != nil {
			return fail("password_file", err)
		}
		opts = append(opts, nats.UserInfo(o.Username, password))
	}
	config, err := o.tls().Config()
	if err != nil {
		return nil, &setup.ConfigError{Section: section, Err: err}
	}
	if o.tls().Set() {
		opts = append(opts, nats.Secure(config))
	}
	if o.TLSFirst {
		opts = append(opts, nats.Secure(config), nats.TLSHandshakeFirst())
	}
	return opts, nil
}

// outcomeOf maps the result of a publish to an outcome. It returns the zero value for
// jetstream.ErrNoStreamResponse, which the caller must resolve with diagnose.
func outcomeOf(err error) sinks.Outcome {
	if err == nil {
		return sinks.Outcome{Verdict: sinks.Delivered}
	}
	if errors.Is(err, jetstream.ErrNoStreamResponse) {
		return sinks.Outcome{}
	}
	o := sinks.Outcome{Verdict: sinks.Retry, Reason: sinks.CleanReason(err.Error())}
	_, badFiles := errors.AsType[*setup.ConfigError](err)
	switch api, ok := errors.AsType[*jetstream.APIError](err); {
	case ok:
		o.Status = api.Code
		o.Verdict = verdictOf(api)
	case badFiles, isAuthError(err), errors.Is(err, nats.ErrPermissionViolation), errors.Is(err,
		nats.ErrSecureConnRequired),
		errors.Is(err, nats.ErrSecureConnWanted), errors.Is(err, nats.ErrHeadersNotSupported), errors.Is(err,
			jetstream.ErrInvalidJSAck):
		o.Verdict = sinks.Hold
	case errors.Is(err, errNotStored):
		o.Throttled = true // as with a full stream, the record is not at fault
	case errors.Is(err, nats.ErrMaxPayload):
		o.Verdict = sinks.Reject
		o.Reason = "the record is larger than the server allows (max_payload)"
	}
	o.Isolated = o.Verdict == sinks.Reject
	return o
}

// verdictOf classifies a JetStream API error.
func verdictOf(e *jetstream.APIError) sinks.Verdict {
	switch e.ErrorCode {
	case jetstream.JSErrCodeStreamMessageExceedsMaximum, codeHeaderTooLarge:
		return sinks.Reject
	case codeAccountResource:
		return sinks.Retry // the account is full until messages are consumed or expire
	case jetstream.JSErrCodeJetStreamNotEnabled, jetstream.JSErrCodeJetStreamNotEnabledForAccount:
		return sinks.Hold
	}
	switch e.Code {
	case http.StatusRequestTimeout, http.StatusConflict, http.StatusTooManyRequests:
		return sinks.Retry
	}
	if e.Code/100 == 4 {
		return sinks.Hold // a record can only be at fault because of its size
	}
	return sinks.Retry
}

// isAuthError reports whether the credentials were rejected, have expired or were revoked.
func isAuthError(err error) bool {
	for _, one := range []error{
		nats.ErrAuthorization, nats.ErrAuthExpired, nats.ErrAuthRevoked,
		nats.ErrAccountAuthExpired,
	} {
		if errors.Is(err, one) {
			return true
		}
	}
	return false
}
