package daemon

import (
	"bytes"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	weir "github.com/weir-agent/weir/clients/go"
	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/testtier"
)

func TestTheStatusGivesTheRateOfASlowUpload(t *testing.T) {
	testtier.Extended(t) // an upload counts as slow only after seconds
	t.Parallel()
	seen := make(chan struct{})
	endpoint := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		for pace := time.Tick(100 * time.Millisecond); ; {
			if _, err := io.CopyN(io.Discard, r.Body, 16<<10); err != nil {
				return
			}
			select {
			case <-pace:
			case <-seen:
			}
		}
	}))
	t.Cleanup(endpoint.Close)
	r := startExitRig(t, http.StatusOK, nil, "sink.http.url", endpoint.URL, "sink.http.format", "raw",
		"wab.segment_bytes", "32MiB")
	ticket, err := r.daemon.storage.engine.Writable()[0].Append(weir.Durable, bytes.Repeat([]byte("x"), 12<<20))
	if err := errors.Join(err, ticket.Wait()); err != nil {
		t.Fatal(err)
	}
	launchtest.Until(t, "the rate", func() bool {
		st := r.daemon.Status(true)
		return st.Sinks[0].Requests.UploadBytesPerSecond > 0 && strings.Contains(st.Answers.Delivered.More, "uploaded at")
	})
	close(seen)
	if _, err := r.exit(); err != nil {
		t.Error(err)
	}
}
