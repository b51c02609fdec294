package agents

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"time"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/weir-agent/weir/cmd/weir-bench/internal/load"
)

// line returns a record of size bytes, with its newline. Its stamp is zero.
func line(number, size int) []byte {
	const text = "the request was served from the cache; "
	b := fmt.Appendf(nil, `{"n":%d,"at":"%s%0*d","text":"`, number, mark, stampDigits, 0)
	rest := max(size-len(b)-3, 0)
	return append(append(b, strings.Repeat(text, rest/len(text)+1)[:rest]...), "\"}\n"...)
}

// writeLines creates a file of n lines, numbered from first.
func writeLines(path string, first, n, size int) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	w := bufio.NewWriter(f)
	for i := range n {
		_, _ = w.Write(line(first+i, size)) // Flush reports the error
	}
	return errors.Join(w.Flush(), f.Close())
}

// logsRequest returns an OTLP request with n log records.
func logsRequest(n, size int) []byte {
	field := func(to []byte, number protowire.Number, value []byte) []byte {
		return protowire.AppendBytes(protowire.AppendTag(to, number, protowire.BytesType), value)
	}
	const resourceLogs, scopeLogs, logRecords, body, stringValue = 1, 2, 2, 5, 1
	var records []byte
	for i := range n {
		records = field(records, logRecords, field(nil, body, field(nil, stringValue, line(i, size))))
	}
	return field(nil, resourceLogs, field(nil, scopeLogs, records))
}

// A send function gives the agent some records, and returns how many it took.
type send func() (int, error)

// appendTo returns a function that appends a line to f.
func appendTo(f *os.File, size int) send {
	n := 0
	return func() (int, error) {
		n--
		b := line(n, size)
		stamp(b, time.Now())
		_, err := f.Write(b)
		return 1, err
	}
}

// postTo returns a function that sends an OTLP request of n records, on a connection of its own.
func postTo(address string, n, size int) send {
	client := &http.Client{Timeout: time.Minute, Transport: &http.Transport{}}
	body := logsRequest(n, size)
	return func() (int, error) {
		stamp(body, time.Now())
		resp, err := client.Post("http://"+address+"/v1/logs", "application/x-protobuf", bytes.NewReader(body))
		if err != nil {
			return 0, err
		}
		_, err = io.Copy(io.Discard, resp.Body)
		if err = errors.Join(err, resp.Body.Close()); resp.StatusCode/100 != 2 {
			return 0, err
		}
		return n, err
	}
}

// repeat calls s for duration: rate times a second, or without a pause if rate is 0.
func repeat(ctx context.Context, s send, rate int, duration time.Duration) (r load.Result, err error) {
	began := time.Now()
	for calls := 0; err == nil && ctx.Err() == nil; calls++ {
		if rate > 0 {
			time.Sleep(time.Until(began.Add(time.Duration(calls) * time.Second / time.Duration(rate))))
		}
		if time.Since(began) >= duration {
			break
		}
		var n int
		n, err = s()
		r.Records += int64(n)
	}
	return r, errors.Join(err, ctx.Err())
}
