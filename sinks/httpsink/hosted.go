package httpsink

import (
	"errors"
	"maps"
	"net/http"

	"github.com/weir-agent/weir/internal/setting"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/setup"
)

func (o *Options) declareHosted(s *setting.Section) {
	o.OAuth.Declare(s)
	s.Text("aws_service", &o.AWSService, "", "Sign requests with AWS Signature Version 4 for this service, such as "+
		"es, aoss or execute-api. Empty: do not sign.")
	s.Text("aws_region", &o.AWSRegion, "", "AWS region of the service.")
	o.AWS.Declare(s)
}

// hosted reports whether the Authorization header comes from OAuth or an AWS signature.
func (s *settings) hosted() bool { return s.OAuth.Set() || s.AWSService != "" }

// authorizes reports whether the credentials set the Authorization header.
func (s *settings) authorizes() bool {
	return s.Username != "" || s.TokenFile != "" || s.TokenEnv != "" || s.hosted()
}

func (s *settings) checkHosted(f *setting.Faults) {
	static := s.Username != "" || s.TokenFile != "" || s.TokenEnv != ""
	s.OAuth.Check(f)
	f.If(s.OAuth.Set() && static, "oauth_token_url", "cannot be combined with a token or user name")
	if s.AWSService == "" {
		f.If(s.AWS.Set() || s.AWSRegion != "", "aws_service", "is required with the other aws_ settings")
		return
	}
	s.AWS.Check(f, "aws_service")
	f.If(s.AWSRegion == "", "aws_region", "is required with aws_service")
	f.If(static || s.OAuth.Set(), "aws_service", "cannot be combined with a token, a user name or OAuth")
}

// openHosted creates the source of tokens or keys.
func (s *Sink) openHosted() (err error) {
	if s.cfg.OAuth.Set() {
		s.tokens, err = s.cfg.OAuth.Tokens(section, s.cfg.CAFile, s.conns)
	} else if s.cfg.AWSService != "" {
		s.keys, err = s.cfg.AWS.Keys(section)
	}
	return err
}

// send authorizes and sends one request, and returns its outcome. It also returns the response body
// if c.needBody asks for it, and the start of it if the request failed.
func (w *worker) send(c call) (o sinks.Outcome, respBody []byte) {
	switch {
	case w.sink.tokens != nil:
		return w.sendWithToken(c, true)
	case w.sink.keys != nil:
		return w.sendSigned(c)
	}
	return w.roundTrip(c)
}

// sendWithToken replaces a token that the endpoint no longer accepts, if again is set.
func (w *worker) sendWithToken(c call, again bool) (sinks.Outcome, []byte) {
	token, fresh, err := w.sink.tokens.Get(w.parent)
	if err != nil {
		return w.unauthorized(err), nil
	}
	c.header = maps.Clone(c.header) // the transport may still hold an earlier request
	c.header["Authorization"] = []string{"Bearer " + token}
	w.secrets = append(w.secrets[:0], token)
	o, respBody := w.roundTrip(c)
	if o.Status == http.StatusUnauthorized || o.Status == http.StatusForbidden {
		if w.sink.tokens.Forget(token); again && !fresh {
			return w.sendWithToken(c, false)
		}
	}
	return o, respBody
}

func (w *worker) sendSigned(c call) (sinks.Outcome, []byte) {
	cfg, to := &w.sink.cfg, *c.url
	c.url, c.header = &to, maps.Clone(c.header)
	key, err := w.sink.keys.Get(w.parent)
	if err == nil {
		r := &http.Request{Method: c.method, URL: c.url, Host: cfg.host, Header: c.header, ContentLength: c.body.size}
		err = key.Sign(r, c.body.bytes(), cfg.AWSService, cfg.AWSRegion)
	}
	if err != nil {
		return w.unauthorized(err), nil
	}
	w.secrets = append(w.secrets[:0], key.Secret, key.SessionToken)
	o, respBody := w.roundTrip(c)
	if o.Verdict == sinks.Hold {
		w.sink.keys.Forget()
	}
	return o, respBody
}

// unauthorized returns the outcome of a request for which there are no credentials.
func (w *worker) unauthorized(err error) sinks.Outcome {
	o := sinks.Outcome{Verdict: sinks.Retry, Unsent: true, Reason: w.reason(err.Error())}
	if _, ok := errors.AsType[*setup.ConfigError](err); ok {
		o.Verdict = sinks.Hold
	}
	return o
}
