// Command speed prints the rates of the Go client for clients/speed.py. It uses only what every
// release has.
package main

import (
	"context"
	"fmt"
	"log"
	"slices"
	"time"

	weir "github.com/weir-agent/weir/clients/go"
)

// rate calls push, which sends n records, for a while, and returns the records per second.
func rate(n int, push func() error) float64 {
	sent, began := 0, time.Now()
	for ; time.Since(began) < 600*time.Millisecond; sent += n {
		if err := push(); err != nil {
			log.Fatal(err)
		}
	}
	return float64(sent) / time.Since(began).Seconds()
}

func main() {
	const socket, round = "weir.sock", 2048
	ctx, payload := context.Background(), make([]byte, 256)
	client, producer := weir.New(weir.Options{Path: socket}), weir.NewProducer(weir.ProducerOptions{Path: socket})
	one := rate(1, func() error { return client.Push(ctx, weir.Durable, payload) })
	many := rate(round, func() (err error) {
		for i := 0; i < round && err == nil; i++ {
			err = producer.Send(ctx, payload, func(weir.Outcome) {})
		}
		return err
	})
	if err := producer.Close(ctx); err != nil {
		log.Fatal(err)
	}
	batch := slices.Repeat([][]byte{payload}, 1000)
	batches := rate(len(batch), func() error {
		_, err := client.PushBatch(ctx, weir.Durable, batch)
		return err
	})
	fmt.Printf("one at a time %.0f records/s, 256 in flight %.0f, batches of 1,000 %.0f\n", one, many, batches)
}
