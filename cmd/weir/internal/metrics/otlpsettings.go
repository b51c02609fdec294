package metrics

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/url"
	"os"
	"strconv"
	"strings"
	"time"

	"golang.org/x/net/http/httpguts"
)

// pushSettings is what the standard variables of OpenTelemetry say.
type pushSettings struct {
	interval    time.Duration
	timeout     time.Duration // of one request, with its retries
	batchPoints int           // the most data points in one request; 0 is no limit
	gzip        bool
	header      http.Header
	tls         *tls.Config // nil if no variable names a certificate
	resource    map[string]string
}

// An environment reads variables. As the specification requires, it reports an invalid value and ignores it.
type environment struct{ log *slog.Logger }

func readPushSettings(host string, log *slog.Logger) (pushSettings, error) {
	env := environment{log}
	resource, err := env.resource(host)
	if err != nil {
		return pushSettings{}, err
	}
	requestTimeout := env.milliseconds(exporterVariable("TIMEOUT"), 10*time.Second)
	exportTimeout := env.milliseconds("OTEL_METRIC_EXPORT_TIMEOUT", 30*time.Second)
	return pushSettings{
		interval:    env.milliseconds("OTEL_METRIC_EXPORT_INTERVAL", time.Minute),
		timeout:     min(requestTimeout, exportTimeout),
		batchPoints: env.positive("OTEL_METRIC_EXPORT_MAX_BATCH_SIZE"),
		gzip:        strings.EqualFold(valueOf(exporterVariable("COMPRESSION")), "gzip"),
		header:      env.header(),
		tls:         env.tls(),
		resource:    resource,
	}, nil
}

func valueOf(variable string) string { return strings.TrimSpace(os.Getenv(variable)) }

// exporterVariable returns the variable for metrics if it is set, and otherwise the one for all signals.
func exporterVariable(suffix string) string {
	if specific := "OTEL_EXPORTER_OTLP_METRICS_" + suffix; valueOf(specific) != "" {
		return specific
	}
	return "OTEL_EXPORTER_OTLP_" + suffix
}

// ignore never logs the value, which may be a secret.
func (e environment) ignore(variable string, reason any) {
	e.log.Warn("ignoring an invalid setting for sending metrics", "variable", variable, "error", reason)
}

// positive returns 0 if the variable is empty or invalid.
func (e environment) positive(variable string) int {
	text := valueOf(variable)
	if text == "" {
		return 0
	}
	n, err := strconv.ParseInt(text, 10, 32)
	if err != nil || n <= 0 {
		e.ignore(variable, "it must be a whole number from 1 to 2147483647")
		return 0
	}
	return int(n)
}

func (e environment) milliseconds(variable string, fallback time.Duration) time.Duration {
	return cmp.Or(time.Duration(e.positive(variable))*time.Millisecond, fallback)
}

func (e environment) header() http.Header {
	header := http.Header{}
	variable := exporterVariable("HEADERS")
	if valueOf(variable) == "" {
		return header
	}
	for i, entry := range strings.Split(valueOf(variable), ",") {
		name, encoded, hasValue := strings.Cut(entry, "=")
		name = strings.TrimSpace(name)
		value, err := url.PathUnescape(strings.TrimSpace(encoded))
		if !hasValue || err != nil || !httpguts.ValidHeaderFieldName(name) {
			e.ignore(variable, fmt.Sprintf("entry %d must be NAME=VALUE, with the value percent-encoded", i+1))
			continue
		}
		header.Set(name, value)
	}
	return header
}

func (e environment) tls() *tls.Config {
	var config tls.Config
	for _, prefix := range []string{"OTEL_EXPORTER_OTLP_", "OTEL_EXPORTER_OTLP_METRICS_"} {
		if file := valueOf(prefix + "CERTIFICATE"); file != "" {
			if roots, err := readRoots(file); err != nil {
				e.ignore(prefix+"CERTIFICATE", err)
			} else {
				config.RootCAs = roots
			}
		}
		certFile := valueOf(prefix + "CLIENT_CERTIFICATE")
		keyFile := valueOf(prefix + "CLIENT_KEY")
		if certFile == "" || keyFile == "" {
			continue
		}
		if pair, err := tls.LoadX509KeyPair(certFile, keyFile); err != nil {
			e.ignore(prefix+"CLIENT_CERTIFICATE", err)
		} else {
			config.Certificates = []tls.Certificate{pair}
		}
	}
	if config.RootCAs == nil && config.Certificates == nil {
		return nil
	}
	return &config
}

func readRoots(file string) (*x509.CertPool, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(text) {
		return nil, fmt.Errorf("%s has no certificate in PEM format", file)
	}
	return roots, nil
}

// resource returns the attributes that describe this process. An empty host stands for the machine's name.
func (e environment) resource(host string) (map[string]string, error) {
	if host == "" {
		var err error
		if host, err = os.Hostname(); err != nil {
			return nil, err
		}
	}
	attributes := map[string]string{"host.name": host}
	if list := valueOf("OTEL_RESOURCE_ATTRIBUTES"); list != "" {
		for entry := range strings.SplitSeq(list, ",") {
			key, value, hasValue := strings.Cut(entry, "=")
			if !hasValue {
				return nil, errors.New("OTEL_RESOURCE_ATTRIBUTES: each entry must be KEY=VALUE")
			}
			value = strings.TrimSpace(value)
			if decoded, err := url.PathUnescape(value); err == nil {
				value = decoded
			}
			attributes[strings.TrimSpace(key)] = value
		}
		delete(attributes, "")
	}
	if service := valueOf("OTEL_SERVICE_NAME"); service != "" {
		attributes["service.name"] = service
	}
	attributes["telemetry.sdk.language"] = "go"
	attributes["telemetry.sdk.name"] = sdkName
	attributes["telemetry.sdk.version"] = sdkVersion
	return attributes, nil
}
