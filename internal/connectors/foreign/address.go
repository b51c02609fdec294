// Package foreign holds what the connectors to other systems' servers share: addresses with their
// credentials, and the rules for the id and the topic of an incoming message.
package foreign

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/url"
	"strings"
)

// Login has the fields of connector.Login.
type Login struct {
	Password, SASL string
	CA, Cert, Key  string
}

// Address is a topic, queue or subject on a server, with the credentials for it.
type Address struct {
	Protocol       string
	Host           string // with the port
	Name           string // topic, queue or subject
	User, Password string
	TLS            *tls.Config // nil means no TLS
	Display        string      // as it was given
}

// Parse parses PROTOCOL[+tls]://[USER@]HOST[:PORT]/NAME and validates login against it. port returns
// the default port of a protocol, or an error if it does not know the scheme.
func Parse(text string, login *Login, port func(protocol string, encrypted bool) (string, error)) (*Address, error) {
	u, err := url.Parse(strings.ReplaceAll(text, "#", "%23")) // an MQTT filter may end in #
	if err != nil {
		return nil, errors.New(
			"invalid address: expected a URL such as kafka://host:9092/topic") // err may contain a password
	}
	protocol, encrypted := strings.CutSuffix(u.Scheme, "+tls")
	encrypted = encrypted || login.CA != "" || login.Cert != "" || login.Key != ""
	a := &Address{
		Protocol: protocol, Host: u.Host, Name: strings.TrimPrefix(u.Path, "/"), User: u.User.Username(),
		Password: login.Password, Display: strings.ReplaceAll(u.Redacted(), "%23", "#"),
	}
	usual, err := port(protocol, encrypted)
	_, hasPassword := u.User.Password()
	switch {
	case err != nil:
		return nil, err
	case hasPassword:
		return nil, fmt.Errorf("%s contains a password, which others could see: put it in a file", a.Display)
	case u.Hostname() == "" || a.Name == "" || u.RawQuery != "":
		return nil, fmt.Errorf("%s is not of the form %s://host:%s/name", a.Display, protocol, usual)
	case (a.User == "") != (login.Password == ""):
		return nil, fmt.Errorf("%s needs both a user before the host and a password, or neither", a.Display)
	case login.SASL != "" && (protocol != "kafka" || a.User == ""):
		return nil, errors.New("a SASL mechanism requires a Kafka address with a user")
	case u.Port() == "":
		a.Host += ":" + usual
	}
	if encrypted {
		if a.TLS, err = login.config(u.Hostname()); err != nil {
			return nil, err
		}
	}
	return a, nil
}

func (l *Login) config(host string) (*tls.Config, error) {
	config := &tls.Config{MinVersion: tls.VersionTLS12, ServerName: host}
	if l.CA != "" {
		config.RootCAs = x509.NewCertPool()
		if !config.RootCAs.AppendCertsFromPEM([]byte(l.CA)) {
			return nil, errors.New("the CA file contains no PEM certificate")
		}
	}
	if l.Cert != "" || l.Key != "" {
		pair, err := tls.X509KeyPair([]byte(l.Cert), []byte(l.Key))
		if err != nil {
			return nil, fmt.Errorf("load the client certificate and key: %w", err)
		}
		config.Certificates = []tls.Certificate{pair}
	}
	return config, nil
}
