package httpsource

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-agent/weir/internal/format/storedhttp"
	"github.com/weir-agent/weir/internal/test/sourcetest"
	"github.com/weir-agent/weir/sources"
)

// dial returns a client for s and the URL to send to.
func dial(t *testing.T, s *Source) (*http.Client, string) {
	t.Helper()
	transport := &http.Transport{MaxIdleConnsPerHost: 16}
	t.Cleanup(transport.CloseIdleConnections)
	client := &http.Client{Transport: transport}
	if a := s.Addr(); a.Network() != "unix" {
		return client, "http://" + a.String()
	}
	transport.DialContext = func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", s.Addr().String())
	}
	return client, "http://weir"
}

func TestSuite(t *testing.T) {
	for _, format := range []string{FormatRequest, FormatRecord, FormatLines} {
		for _, network := range []string{"tcp", "unix"} {
			t.Run(format+" over "+network, func(t *testing.T) {
				sourcetest.Run(t, func(t *testing.T, log sources.Log) sourcetest.Fixture {
					listen := "127.0.0.1:0"
					if network == "unix" {
						listen = filepath.Join(t.TempDir(), "s")
					}
					s, err := New(Options{Listen: listen, Format: format}, log)
					if err != nil {
						t.Fatal(err)
					}
					return fixture(t, s)
				})
			})
		}
	}
}

func fixture(t *testing.T, s *Source) sourcetest.Fixture {
	client, url := dial(t, s)
	f := sourcetest.Fixture{Source: s, Send: func(text string) error {
		r, _ := http.NewRequest(http.MethodPost, url+"/in", strings.NewReader(text))
		if s.Addr().Network() == "unix" { // so that half of the runs store numbered records
			r.Header.Set("Idempotency-Key", text)
		}
		resp, err := client.Do(r)
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		said, err := io.ReadAll(resp.Body)
		if err != nil || resp.StatusCode != http.StatusOK {
			return fmt.Errorf("%s %s %w", resp.Status, said, err)
		}
		return nil
	}}
	if s.set.Format == FormatRequest {
		f.Text = func(record []byte) string {
			r, err := storedhttp.Decode(record)
			if err != nil {
				t.Fatal(err)
			}
			return string(r.Body)
		}
	}
	return f
}
