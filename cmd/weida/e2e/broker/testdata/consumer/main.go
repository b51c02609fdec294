// Command consumer is the Go client's driver for TestConsumerBehaviour, which describes its instructions.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/weir-agent/weir/weida/queue"
)

func main() {
	if err := consume(context.Background(), strings.Split(os.Args[1], ",")); err != nil {
		log.Fatal(err)
	}
}

func consume(ctx context.Context, addresses []string) error {
	consumer, err := queue.DialConsumer(ctx, queue.ConsumerOptions{}, addresses...)
	if err != nil {
		return err
	}
	defer consumer.Close()
	for job, err := range consumer.Messages(ctx) {
		if err != nil {
			return err
		}
		var name, verb string
		var n uint64
		if _, err := fmt.Sscan(string(job.Body), &name, &verb, &n); err != nil {
			return err
		}
		fmt.Println(name)
		switch {
		case verb == "abandon":
			return nil
		case verb == "requeue" && job.Attempt <= n:
			job.Requeue()
			continue
		case verb == "reject":
			job.Reject()
			continue
		case verb == "crash":
			time.Sleep(time.Duration(n) * time.Millisecond)
			os.Exit(3)
		case verb == "wait", verb == "block":
			time.Sleep(time.Duration(n) * time.Millisecond)
		}
		job.Ack()
		if verb == "leave" {
			return nil
		}
	}
	return nil
}
