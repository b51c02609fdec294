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

	common "go.opentelemetry.io/proto/slim/otlp/common/v1"
	logs "go.opentelemetry.io/proto/slim/otlp/logs/v1"
	resource "go.opentelemetry.io/proto/slim/otlp/resource/v1"
	"google.golang.org/protobuf/proto"

	weir "github.com/weir-agent/weir/clients/go"
	"github.com/weir-agent/weir/cmd/weir-bench/internal/load"
	"github.com/weir-agent/weir/internal/test/sampledata"
)

// line returns the log's next event as a line of size bytes. A mark and a stamp of zero overwrite its time.
func line(log *sampledata.Log, size int) []byte {
	b := log.Sized(max(size-1, sampledata.TimeOffset+len(mark)+stampDigits))
	copy(b[sampledata.TimeOffset:], mark+strings.Repeat("0", stampDigits))
	return append(b, '\n')
}

// writeLines creates a file with n lines of the log with that seed.
func writeLines(path string, seed, n, size int) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	w := bufio.NewWriter(f)
	log := sampledata.New(seed)
	for range n {
		_, _ = w.Write(line(log, size)) // Flush reports the error
	}
	return errors.Join(w.Flush(), f.Close())
}

// logsRequest returns an OTLP request with n log records, and the resource, times and attributes that an SDK adds.
func logsRequest(n, size int) []byte {
	text := func(s string) *common.AnyValue {
		return &common.AnyValue{Value: &common.AnyValue_StringValue{StringValue: s}}
	}
	scope := &logs.ScopeLogs{Scope: &common.InstrumentationScope{Name: "till"}}
	log := sampledata.New(0)
	for i := range n {
		now := uint64(time.Now().UnixNano())
		scope.LogRecords = append(scope.LogRecords, &logs.LogRecord{
			TimeUnixNano: now, ObservedTimeUnixNano: now,
			SeverityNumber: logs.SeverityNumber_SEVERITY_NUMBER_INFO, SeverityText: "INFO",
			Body:       text(string(line(log, size))),
			Attributes: []*common.KeyValue{{Key: "thread.name", Value: text(fmt.Sprint("worker-", i%8))}},
		})
	}
	from := &resource.Resource{Attributes: []*common.KeyValue{{Key: "service.name", Value: text("point-of-sale")}}}
	all := &logs.LogsData{ResourceLogs: []*logs.ResourceLogs{{Resource: from, ScopeLogs: []*logs.ScopeLogs{scope}}}}
	request, _ := proto.Marshal(all) // all its text is valid
	return request
}

// A send function gives the agent some records, and returns how many it took.
type send func() (int, error)

// appendTo returns a function that appends a line to f.
func appendTo(f *os.File, size int) send {
	log := sampledata.New(-1)
	return func() (int, error) {
		b := line(log, size)
		stamp(b, time.Now())
		_, err := f.Write(b)
		return 1, err
	}
}

// pushTo returns a function that pushes a record and waits for its ack.
func pushTo(ctx context.Context, client *weir.Client, size int) send {
	log := sampledata.New(-1)
	return func() (int, error) {
		b := line(log, size)
		stamp(b, time.Now())
		return 1, client.Push(ctx, weir.Durable, b)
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
