package httpsource

import (
	"crypto/sha256"
	"crypto/subtle"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"

	"github.com/weir-agent/weir/internal/setting/secret"
)

// admit refuses requests that may come from a web page or that lack the token.
func (s *Source) admit(r *http.Request) error {
	site := r.Header.Get("Sec-Fetch-Site")
	if r.Header.Get("Origin") != "" || site != "" && site != "none" {
		return refuse(http.StatusForbidden, "requests from web pages are not accepted")
	}
	if host := hostOf(r); !s.acceptsHost(r, host) {
		return refuse(http.StatusMisdirectedRequest, "the host name %.100q is not in %s.hosts", host, s.section)
	}
	if s.set.token().Set() {
		return s.checkToken(tokenOf(r.Header.Get("Authorization")))
	}
	return nil
}

// checkToken refuses any token but the current one. While its file cannot be read, the last one stays
// valid: a file may be there only during startup. An empty file revokes the token.
func (s *Source) checkToken(token string) error {
	got := sha256.Sum256([]byte(token))
	want, err := s.token.Get()
	if want == revoked {
		return s.refuseRevoked("token_file")
	}
	if subtle.ConstantTimeCompare(got[:], want[:]) == 1 {
		return nil
	}
	if err != nil { // the sender must not see the path in err
		return refuse(http.StatusUnauthorized, "%s.token_file cannot be read, and the Authorization "+
			"header does not contain the token that it had before", s.section)
	}
	return refuse(http.StatusUnauthorized,
		"the Authorization header does not contain the token of %s.token_file or token_env", s.section)
}

// refuseRevoked has the sender try again, because the file may be in the middle of a rewrite.
func (s *Source) refuseRevoked(setting string) error {
	return refuse(http.StatusServiceUnavailable, "%s.%s is empty, so the source accepts nobody", s.section, setting)
}

// revoked is what hashToken returns for an empty file. No token has that hash.
var revoked [sha256.Size]byte

func (o *Options) hashToken() ([sha256.Size]byte, error) {
	token, err := o.token().Read()
	if errors.Is(err, secret.ErrEmpty) {
		return revoked, nil
	}
	return sha256.Sum256([]byte(strings.TrimSpace(token))), err
}

// hostOf returns the host that a request is addressed to, without a port or a final dot.
func hostOf(r *http.Request) string {
	host := r.Host
	if h, _, err := net.SplitHostPort(host); err == nil {
		host = h
	}
	return strings.TrimSuffix(strings.Trim(host, "[]"), ".")
}

// acceptsHost guards against DNS rebinding, by which a web page reaches weir under the page's own
// name. No page can reach a Unix socket.
func (s *Source) acceptsHost(r *http.Request, host string) bool {
	_, local := r.Context().Value(http.LocalAddrContextKey).(*net.UnixAddr)
	return local || s.anyHost || host == "localhost" || net.ParseIP(host) != nil ||
		slices.ContainsFunc(s.set.Hosts, func(h string) bool { return strings.EqualFold(strings.TrimSuffix(h, "."), host) })
}

// tokenOf returns the token in an Authorization header: the text after the scheme (Bearer, Splunk,
// ApiKey), or the basic authentication password.
func tokenOf(authorization string) string {
	scheme, token, _ := strings.Cut(authorization, " ")
	if !strings.EqualFold(scheme, "Basic") {
		return token
	}
	pair, err := base64.StdEncoding.DecodeString(token)
	if err != nil {
		return ""
	}
	_, password, _ := strings.Cut(string(pair), ":")
	return password
}

// tlsConfig follows the TLS files, so that a renewed certificate applies to the next connection.
func (s *Source) tlsConfig(*tls.ClientHelloInfo) (*tls.Config, error) {
	conf, err := s.certs.Get()
	if err != nil {
		return nil, fmt.Errorf("%s.%w", s.section, err)
	}
	conf = conf.Clone()
	conf.NextProtos = []string{"h2", "http/1.1"}
	conf.SessionTicketsDisabled = true // a resumed session would outlive a change of ca_file
	if s.set.CAFile != "" {
		conf.ClientAuth, conf.ClientCAs = tls.RequireAndVerifyClientCert, conf.RootCAs
	}
	return conf, nil
}

// handshakeErrors is the log of the http.Server, which reports a failed handshake in no other way.
type handshakeErrors struct{ source *Source }

func (h handshakeErrors) Write(line []byte) (int, error) {
	rest, ok := strings.CutPrefix(strings.TrimSpace(string(line)), "http: TLS handshake error from ")
	peer, why, _ := strings.Cut(rest, ": ")
	// A health check only connects, and leaves.
	left := why == "EOF" || strings.HasSuffix(why, "connection reset by peer")
	if s := h.source; ok && !left && s.stopping.Err() == nil {
		s.count.refused.Add(1)
		seen := Refusal{
			Peer: peer, Reason: fmt.Sprintf("the TLS handshake failed (%s.cert_file, ca_file): %.150s", s.section, why),
		}
		if s.verifier != nil {
			seen.Signature = unchecked
		}
		s.report(seen)
	}
	return len(line), nil
}
