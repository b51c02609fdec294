package cli

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/weir-agent/weir/cmd/weir-bench/internal/load"
	"github.com/weir-agent/weir/cmd/weir-bench/internal/proc"
	"github.com/weir-agent/weir/cmd/weir-bench/internal/report"
	"github.com/weir-agent/weir/internal/test/sampledata"
)

// clientRequests is the bare client's concurrency, which matches weir's default.
const clientRequests = 64

// httpClient is the subcommand that drain runs as a child process.
const httpClient = "http-client"

// newHTTPClient returns the baseline for the raw format: a bare net/http client that posts one
// payload per request.
func newHTTPClient(out io.Writer) *cobra.Command {
	var size int
	var ca string
	cmd := &cobra.Command{
		Use: httpClient + " URL", Short: "Post payloads to an endpoint (used by drain)", Hidden: true,
		Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			t := &http.Transport{MaxIdleConnsPerHost: clientRequests, DisableCompression: true, ForceAttemptHTTP2: true}
			if ca != "" {
				pem, err := os.ReadFile(ca)
				if err != nil {
					return err
				}
				pool := x509.NewCertPool()
				pool.AppendCertsFromPEM(pem)
				t.TLSClientConfig = &tls.Config{RootCAs: pool}
			}
			return proc.ServeParent(cmd.InOrStdin(), out, httpClient, func(line string) any {
				n, err := strconv.ParseInt(line, 10, 64)
				if err == nil {
					err = postAll(&http.Client{Transport: t}, args[0], sampledata.Event(size), n)
				}
				if err != nil {
					return err.Error()
				}
				return ""
			})
		},
	}
	cmd.Flags().IntVar(&size, "bytes", 256, "payload size in bytes")
	cmd.Flags().StringVar(&ca, "ca", "", "certificate to trust")
	return cmd
}

// postAll posts n payloads with the header fields that weir sends.
func postAll(client *http.Client, url string, payload []byte, n int64) error {
	var next atomic.Int64
	errs := make([]error, clientRequests)
	var wg sync.WaitGroup
	for w := range clientRequests {
		wg.Go(func() {
			for errs[w] == nil {
				i := next.Add(1)
				if i > n {
					return
				}
				errs[w] = post(client, url, payload, strconv.FormatInt(i, 10))
			}
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

func post(client *http.Client, url string, payload []byte, index string) error {
	req, err := http.NewRequest(http.MethodPost, url, bytes.NewReader(payload))
	if err != nil {
		return err
	}
	req.Header = http.Header{
		"Content-Type": {"application/octet-stream"}, "Idempotency-Key": {fmt.Sprintf("%064s", index)},
		"Weir-Segment":  {"shard_00/seg_00000001-00112233445566aa.wab.sealed"},
		"Weir-Appended": {"2026-01-01T00:00:00.123456789Z"}, "Weir-Index": {index},
	}
	resp, err := client.Do(req)
	if err != nil {
		return err
	}
	_, err = io.Copy(io.Discard, resp.Body)
	err = errors.Join(err, resp.Body.Close())
	if err == nil && resp.StatusCode/100 != 2 {
		err = errors.New(resp.Status)
	}
	return err
}

// bareClient times the bare client.
func (c *common) bareClient(ctx context.Context, e *counter, records int64) (s report.Sample, err error) {
	var hello, fault string
	child, err := proc.StartChild(ctx, &hello, httpClient, e.URL, "--bytes", strconv.Itoa(c.bytes), "--ca", e.CAFile)
	if err != nil {
		return s, err
	}
	defer func() { err = errors.Join(err, child.Close()) }()
	return withUsage(child.PID(), func() (load.Result, error) {
		began := time.Now()
		if err := child.Call(strconv.FormatInt(records, 10), &fault); err != nil || fault != "" {
			return load.Result{}, errors.Join(err, errors.New(fault))
		}
		return load.Result{Records: records, Elapsed: time.Since(began), Latency: load.NewHistogram()}, nil
	})
}
