package metrics

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"mime"
	"net/http"
	"net/url"
	"slices"
	"time"

	"github.com/hashicorp/go-retryablehttp"
	"github.com/prometheus/client_golang/prometheus"
	collectorpb "go.opentelemetry.io/proto/slim/otlp/collector/metrics/v1"
	"google.golang.org/protobuf/proto"
)

const (
	protobufType     = "application/x-protobuf"
	maxResponseBytes = 4 << 20
	// retryDelay is the first pause after a temporary refusal without Retry-After. The timeout ends the retries.
	retryDelay = 5 * time.Second
	maxRetries = 8
)

// A pusher sends metrics with OTLP over HTTP.
type pusher struct {
	url      string
	settings pushSettings
	client   *retryablehttp.Client
	gatherer prometheus.Gatherer
	started  time.Time
}

// Push sends the metrics to an OpenTelemetry endpoint every minute, and once more when stop is
// called. It honors the OTEL_ variables in docs/reference/metrics.md.
func Push(ctx context.Context, url string, src Source, log *slog.Logger) (stop func(context.Context) error, err error) {
	p, err := newPusher(url, src.Host, registry(src), log)
	if err != nil {
		return nil, err
	}
	return p.start(ctx, log), nil
}

// CheckPush returns the error that Push would return. It sends nothing.
func CheckPush(url, host string) error {
	_, err := newPusher(url, host, nil, slog.New(slog.DiscardHandler))
	return err
}

func newPusher(endpoint, host string, gatherer prometheus.Gatherer, log *slog.Logger) (*pusher, error) {
	u, err := url.Parse(endpoint)
	if err != nil {
		return nil, err
	}
	settings, err := readPushSettings(host, log)
	if err != nil {
		return nil, err
	}
	transport := http.DefaultTransport.(*http.Transport).Clone()
	if settings.tls != nil {
		if u.Scheme != "https" {
			return nil, errors.New("an OTEL_EXPORTER_OTLP_ variable names a certificate, so the URL must use https")
		}
		transport.TLSClientConfig = settings.tls
	}
	client := &retryablehttp.Client{
		HTTPClient:   &http.Client{Transport: transport},
		RetryWaitMin: retryDelay,
		RetryWaitMax: time.Minute,
		RetryMax:     maxRetries,
		CheckRetry:   isTemporaryRefusal,
		Backoff:      retryablehttp.DefaultBackoff,
		ErrorHandler: retryablehttp.PassthroughErrorHandler,
	}
	target := url.URL{Scheme: u.Scheme, Host: u.Host, Path: u.Path, RawPath: u.RawPath}
	return &pusher{url: target.String(), settings: settings, client: client, gatherer: gatherer, started: time.Now()}, nil
}

// isTemporaryRefusal reports whether the OTLP specification lets a client retry after a response.
func isTemporaryRefusal(_ context.Context, resp *http.Response, err error) (bool, error) {
	temporary := []int{
		http.StatusTooManyRequests, http.StatusBadGateway, http.StatusServiceUnavailable, http.StatusGatewayTimeout,
	}
	return err == nil && slices.Contains(temporary, resp.StatusCode), nil
}

func (p *pusher) start(ctx context.Context, log *slog.Logger) (stop func(context.Context) error) {
	ctx, cancel := context.WithCancel(ctx)
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		ticker := time.NewTicker(p.settings.interval)
		defer ticker.Stop()
		for {
			select {
			case <-ctx.Done():
				return
			case <-ticker.C:
			}
			if err := p.push(ctx); err != nil && ctx.Err() == nil {
				log.Warn("cannot send metrics", "error", err)
			}
		}
	}()
	return func(ctx context.Context) error {
		cancel()
		<-stopped
		defer p.client.HTTPClient.CloseIdleConnections()
		return p.push(ctx)
	}
}

// push sends the current values. They are cumulative, so the next push makes up for one that fails.
func (p *pusher) push(ctx context.Context) error {
	families, err := p.gatherer.Gather()
	if err != nil {
		return err
	}
	times := span{start: uint64(p.started.UnixNano()), now: uint64(time.Now().UnixNano())}
	var errs []error
	for _, batch := range batches(families, p.settings.batchPoints) {
		errs = append(errs, p.send(ctx, exportRequest(batch, p.settings.resource, times)))
	}
	return errors.Join(errs...)
}

func (p *pusher) send(ctx context.Context, message *collectorpb.ExportMetricsServiceRequest) error {
	body, err := proto.Marshal(message)
	if err != nil {
		return err
	}
	header := p.settings.header.Clone()
	header.Set("Content-Type", protobufType)
	if p.settings.gzip {
		header.Set("Content-Encoding", "gzip")
		body = gzipped(body)
	}

	ctx, cancel := context.WithTimeout(ctx, p.settings.timeout)
	defer cancel()
	req, err := retryablehttp.NewRequestWithContext(ctx, http.MethodPost, p.url, body)
	if err != nil {
		return err
	}
	req.Header = header
	resp, err := p.client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	return refusalIn(resp)
}

func gzipped(data []byte) []byte {
	var out bytes.Buffer
	w := gzip.NewWriter(&out)
	_, _ = w.Write(data) // a Buffer cannot fail
	_ = w.Close()
	return out.Bytes()
}

// refusalIn returns an error if the endpoint has refused the request or a part of it.
func refusalIn(resp *http.Response) error {
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxResponseBytes))
	if err != nil {
		return fmt.Errorf("read the endpoint's response: %w", err)
	}
	if resp.StatusCode < 200 || resp.StatusCode > 299 {
		return fmt.Errorf("the endpoint answered %d: %.200q", resp.StatusCode, bytes.TrimSpace(body))
	}
	mediaType, _, _ := mime.ParseMediaType(resp.Header.Get("Content-Type")) // empty if it is invalid
	if mediaType != protobufType {
		return nil
	}
	var response collectorpb.ExportMetricsServiceResponse
	if err := proto.Unmarshal(body, &response); err != nil {
		return fmt.Errorf("read the endpoint's response: %w", err)
	}
	rejected := response.GetPartialSuccess().GetRejectedDataPoints()
	reason := response.GetPartialSuccess().GetErrorMessage()
	if rejected != 0 || reason != "" {
		return fmt.Errorf("the endpoint rejected %d data points: %.200q", rejected, reason)
	}
	return nil
}
