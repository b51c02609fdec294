// Command speed sends the bursts of clients/speed.py. It uses only what every release has.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"slices"
	"sync/atomic"

	weir "github.com/weir-agent/weir/clients/go"
)

func main() {
	ctx, payload := context.Background(), make([]byte, 256)
	batch := slices.Repeat([][]byte{payload}, 1000)
	client := weir.New(weir.Options{Path: os.Args[1]})
	producer := weir.NewProducer(weir.ProducerOptions{Path: os.Args[1]})
	var acked atomic.Int64
	count := func(ok bool) {
		if ok {
			acked.Add(1)
		}
	}
	report := func(o weir.Outcome) { count(o.State == weir.Acked) }
	for in := bufio.NewScanner(os.Stdin); in.Scan(); fmt.Println(acked.Swap(0)) {
		var err error
		switch in.Text() {
		case "single":
			for i := 0; i < 100 && err == nil; i++ {
				err = client.Push(ctx, weir.Durable, payload)
				count(err == nil)
			}
		case "producer":
			for i := 0; i < 10_000 && err == nil; i++ {
				err = producer.Send(ctx, payload, report)
			}
			err = errors.Join(err, producer.Flush(ctx))
		case "batches":
			for i := 0; i < 20 && err == nil; i++ {
				var all []bool
				all, err = client.PushBatch(ctx, weir.Durable, batch)
				for _, ok := range all {
					count(ok)
				}
			}
		}
		if err != nil {
			log.Fatal(err)
		}
	}
}
