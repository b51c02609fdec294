package httpclient

import (
	"errors"
	"maps"
	"net/http"

	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/setup"
)

// openHosted creates the source of tokens or keys.
func (s *Client) openHosted() (err error) {
	if s.cfg.OAuth.Set() {
		s.tokens, err = s.cfg.OAuth.Tokens(s.cfg.Section, s.cfg.CAFile, s.Conns)
	} else if s.cfg.AWSService != "" {
		s.keys, err = s.cfg.AWS.Keys(s.cfg.Section)
	}
	return err
}

// Send authorizes and sends one request, and returns its outcome. It also returns the response body
// if c.NeedBody asks for it, and the start of it if the request failed.
func (w *Worker) Send(c Call) (o sinks.Outcome, respBody []byte) {
	switch {
	case w.owner.tokens != nil:
		return w.sendWithToken(c)
	case w.owner.keys != nil:
		return w.sendSigned(c)
	}
	return w.roundTrip(c)
}

// WithToken calls send with header and, if the client uses OAuth, a token. If send reports that the endpoint
// has refused an older token, it is called once more with a new one.
func (w *Worker) WithToken(header http.Header, send func(http.Header) (o sinks.Outcome, refused bool)) sinks.Outcome {
	tokens := w.owner.tokens
	if tokens == nil {
		o, _ := send(header)
		return o
	}
	for try := 1; ; try++ {
		token, fresh, err := tokens.Get(w.parent)
		if err != nil {
			return w.unauthorized(err)
		}
		header = maps.Clone(header) // the transport may still hold an earlier request
		header["Authorization"] = []string{"Bearer " + token}
		w.secrets = append(w.secrets[:0], token)
		o, refused := send(header)
		if o.Verdict == sinks.Delivered {
			tokens.Accepted()
		}
		if !refused {
			return o
		}
		dropped := tokens.Refused(token)
		if !dropped || fresh || try == 2 {
			return o
		}
	}
}

func (w *Worker) sendWithToken(c Call) (o sinks.Outcome, respBody []byte) {
	o = w.WithToken(c.Header, func(header http.Header) (sinks.Outcome, bool) {
		c.Header = header
		o, respBody = w.roundTrip(c)
		return o, o.Status == http.StatusUnauthorized || o.Status == http.StatusForbidden
	})
	return o, respBody
}

func (w *Worker) sendSigned(c Call) (sinks.Outcome, []byte) {
	cfg, to := &w.owner.cfg, *c.URL
	c.URL, c.Header = &to, maps.Clone(c.Header)
	key, err := w.owner.keys.Get(w.parent)
	if err == nil {
		r := &http.Request{Method: c.Method, URL: c.URL, Host: cfg.Host, Header: c.Header, ContentLength: c.Body.size}
		if cfg.AWSService == "aoss" { // OpenSearch Serverless wants the length left out of the signature
			r.ContentLength = 0
		}
		err = key.Sign(r, c.Body.bytes(), cfg.AWSService, cfg.AWSRegion)
	}
	if err != nil {
		return w.unauthorized(err), nil
	}
	w.secrets = append(w.secrets[:0], key.Secret, key.SessionToken)
	o, respBody := w.roundTrip(c)
	if o.Verdict == sinks.Hold {
		w.owner.keys.Forget()
	}
	return o, respBody
}

// unauthorized returns the outcome of a request for which there are no credentials.
func (w *Worker) unauthorized(err error) sinks.Outcome {
	o := sinks.Outcome{Verdict: sinks.Retry, Unsent: true, Reason: w.Reason(err.Error())}
	if _, ok := errors.AsType[*setup.ConfigError](err); ok {
		o.Verdict = sinks.Hold
	}
	return o
}
