// Command consumer is the Go client's driver for TestConsumerBehaviour, which describes its instructions.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/weir-agent/weir/weida"
)

func main() {
	if err := consume(context.Background(), os.Args[1]); err != nil {
		log.Fatal(err)
	}
}

func consume(ctx context.Context, address string) error {
	rt, err := weida.NewRuntime(weida.Options{})
	if err != nil {
		return err
	}
	defer rt.Shutdown()
	s := rt.Subscriber(weida.ClientTLS{})
	defer s.Close()
	go grant(ctx, s, s.Events())
	if err := s.Subscribe(""); err != nil {
		return err
	}
	if err := s.Connect(ctx, address); err != nil {
		return err
	}
	for {
		job, err := s.Recv(ctx)
		if err != nil {
			return err
		}
		body, err := job.Collect(100)
		if err != nil {
			continue // its link is lost, so it comes again
		}
		var name, verb string
		var n uint64
		if _, err := fmt.Sscan(string(body), &name, &verb, &n); err != nil {
			return err
		}
		fmt.Println(name)
		switch {
		case verb == "abandon":
			return nil
		case verb == "requeue" && job.Meta().DeliveryAttempt <= n:
			job.Reporter().Finish()
			continue
		case verb == "wait", verb == "block":
			time.Sleep(time.Duration(n) * time.Millisecond)
		}
		job.Settle(len(body))
		if verb == "leave" {
			return nil
		}
	}
}

// grant gives each new link its credit.
func grant(ctx context.Context, s *weida.Subscriber, events *weida.Events) {
	for {
		if _, err := events.Next(ctx); err != nil {
			return
		}
		_ = s.Grant("", 1<<30) // it fails while there is no link
	}
}
