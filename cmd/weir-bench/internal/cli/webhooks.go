package cli

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-agent/weir/cmd/weir-bench/internal/load"
	"github.com/weir-agent/weir/cmd/weir-bench/internal/proc"
	"github.com/weir-agent/weir/cmd/weir-bench/internal/report"
	"github.com/weir-agent/weir/internal/format/signing"
	"github.com/weir-agent/weir/internal/test/launch"
	"github.com/weir-agent/weir/internal/test/sampledata"
)

const webhookSenders = 16

// webhooks measures the HTTP source. Both cases get the same signed requests.
func (a *agentCases) webhooks() {
	add := func(name string, verifies bool) {
		a.cases = append(a.cases, benchCase{name, func(ctx context.Context, dir string) (report.Sample, error) {
			return a.receiveWebhooks(ctx, dir, verifies)
		}})
	}
	add("webhooks, only stored: weir", false)
	add("webhooks, verified: weir", true)
}

func (c *common) receiveWebhooks(ctx context.Context, dir string, verifies bool) (s report.Sample, err error) {
	secret := signing.NewSecret()
	signer, err := signing.Parse(secret, signing.Named(signing.Standard))
	if err != nil {
		return s, err
	}
	address, err := launch.FreeAddress()
	if err != nil {
		return s, err
	}
	config := filepath.Join(dir, "weir.toml")
	secretFile := filepath.Join(dir, "signing.secret")
	text := fmt.Sprintf("[sink]\ntype = 'discard'\n[source.http]\nlisten = %q\n", address)
	if verifies {
		text += fmt.Sprintf("signing_secret_file = %q\n", secretFile)
	}
	err = errors.Join(os.WriteFile(secretFile, []byte(secret), 0o600), os.WriteFile(config, []byte(text), 0o600))
	if err != nil {
		return s, err
	}
	d, err := proc.Start(ctx, c.weir, filepath.Join(dir, "data"), "--config", config, "--log-level", "warn")
	if err != nil {
		return s, err
	}
	s, err = withUsage(d.PID(), func() (load.Result, error) { return c.sendWebhooks(ctx, "http://"+address, signer) })
	return s, errors.Join(err, d.Stop())
}

func (c *common) sendWebhooks(ctx context.Context, url string, signer *signing.Signer) (load.Result, error) {
	client := &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: webhookSenders}}
	defer client.CloseIdleConnections()
	body := sampledata.Event(c.bytes)
	began := time.Now()
	header := http.Header{"Content-Type": {"application/json"}}
	signer.Sign(header, "msg_1", began, body) // once, so that the senders leave the CPU to weir
	var acked atomic.Int64
	var senders sync.WaitGroup
	errs := make([]error, webhookSenders)
	for i := range errs {
		senders.Go(func() {
			for time.Since(began) < c.duration {
				errs[i] = postWebhook(ctx, client, url, header, body)
				if errs[i] != nil {
					return
				}
				acked.Add(1)
			}
		})
	}
	senders.Wait()
	result := load.Result{Records: acked.Load(), Elapsed: time.Since(began), Latency: load.NewHistogram()}
	return result, errors.Join(errs...)
}

func postWebhook(ctx context.Context, client *http.Client, url string, header http.Header, body []byte) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, url, bytes.NewReader(body))
	if err != nil {
		return err
	}
	req.Header = header
	resp, err := client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("send a webhook: %s", resp.Status)
	}
	return nil
}
