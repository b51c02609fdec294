package spool_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"

	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/httpsink"
	"github.com/weir-agent/weir/spool"
	"github.com/weir-agent/weir/wab/record"
)

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func Example() {
	dir, err := os.MkdirTemp("", "spool") // a service uses the same directory at each start
	check(err)
	defer os.RemoveAll(dir)

	send := func(_ context.Context, r record.Record) error {
		_, err := fmt.Printf("%s\n", r.Payload)
		return err // after an error, the record is retried
	}
	q, err := spool.Open(dir, sinks.Func(send), spool.Options{})
	check(err)

	ctx := context.Background()
	check(q.Push(ctx, []byte(`{"order":1}`))) // the record is on disk now
	check(q.Wait(ctx))
	check(q.Close())
	// Output: {"order":1}
}

func ExampleOpen_httpSink() {
	dir, err := os.MkdirTemp("", "spool")
	check(err)
	defer os.RemoveAll(dir)
	endpoint := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		fmt.Printf("%s %s\n", r.Header.Get("Content-Type"), body)
	}))
	defer endpoint.Close()

	sink, err := httpsink.New(httpsink.Options{URL: endpoint.URL, ContentType: "application/json"})
	check(err)
	q, err := spool.Open(dir, sink, spool.Options{OrderKey: "{.order}"})
	check(err)

	ctx := context.Background()
	check(q.Push(ctx, []byte(`{"order":1,"state":"paid"}`), []byte(`{"order":1,"state":"shipped"}`)))
	check(q.Wait(ctx))
	check(q.Close()) // it closes the sink too
	// Output:
	// application/json {"order":1,"state":"paid"}
	// application/json {"order":1,"state":"shipped"}
}

func ExampleQueue_DeadLetters() {
	dir, err := os.MkdirTemp("", "spool")
	check(err)
	defer os.RemoveAll(dir)

	send := func(_ context.Context, r record.Record) error {
		if !json.Valid(r.Payload) {
			return sinks.Permanent(errors.New("not JSON"))
		}
		return nil
	}
	q, err := spool.Open(dir, sinks.Func(send), spool.Options{Logger: slog.New(slog.DiscardHandler)})
	check(err)

	ctx := context.Background()
	check(q.Push(ctx, []byte(`{"order":1}`), []byte("oops")))
	if err := q.Wait(ctx); !errors.Is(err, spool.ErrUndelivered) { // the dead letter causes that error
		check(err)
	}
	fmt.Printf("%+v\n", q.Stats())
	for letter, err := range q.DeadLetters() {
		check(err)
		fmt.Printf("%s: %s\n", letter.Payload, letter.Reason)
		check(q.Drop(ctx, letter.ID)) // or Requeue, after a repair
	}
	check(q.Close())
	// Output:
	// {Waiting:0 Delivered:1 Dead:1 Lost:0}
	// oops: not JSON
}
