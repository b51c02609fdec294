package broker_test

import (
	"context"
	"crypto/sha256"
	"fmt"
	"log"
	"os"

	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/broker"
	"github.com/weir-agent/weir/weida/broker/wabstore"
	"github.com/weir-agent/weir/weida/queue"
)

// orExit returns v, or exits if err is not nil.
func orExit[T any](v T, err error) T {
	check(err)
	return v
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// serveJobs runs a broker with the durable queue /jobs, as `weida broker run --queue /jobs` does.
func serveJobs(rt *weida.Runtime) (address string, stop func()) {
	dir := orExit(os.MkdirTemp("", "jobs"))
	server := rt.Listener()
	binding := orExit(server.BindInproc("jobs")) // or BindQUIC, or BindUnix
	store := orExit(wabstore.Open(dir, wabstore.Options{}))
	b := orExit(broker.New(server, broker.Options{Queues: []broker.QueueOptions{{Path: "/jobs", Store: store}}}))
	ctx, cancel := context.WithCancel(context.Background())
	served := make(chan error)
	go func() { served <- b.Serve(ctx) }()
	return binding.URL("/jobs"), func() {
		cancel()
		check(<-served)
		check(store.Close())
		check(os.RemoveAll(dir))
	}
}

// The broker confirms a message once it is stored, and redelivers it until a consumer settles it.
func Example() {
	ctx := context.Background()
	rt := orExit(weida.NewRuntime(weida.Options{}))
	defer rt.Shutdown()
	address, stop := serveJobs(rt)
	defer stop()

	producer := orExit(queue.DialProducer(ctx, queue.ProducerOptions{Runtime: rt}, address))
	defer producer.Close()
	fmt.Println(orExit(producer.Send(ctx, queue.Message{Body: []byte("resize cat.jpg")})))

	worker := orExit(queue.DialConsumer(ctx, queue.ConsumerOptions{Runtime: rt}, address))
	defer worker.Close()
	for job, err := range worker.Messages(ctx) {
		check(err)
		fmt.Println(string(job.Body))
		job.Ack()
		check(worker.Close()) // this ends the loop
	}
	// Output:
	// stored
	// resize cat.jpg
}

// A producer that crashes does not know whether its last message was stored. If it sends the message again
// with the same ID, the queue deduplicates it.
func Example_resend() {
	ctx := context.Background()
	rt := orExit(weida.NewRuntime(weida.Options{}))
	defer rt.Shutdown()
	address, stop := serveJobs(rt)
	defer stop()

	producer := orExit(queue.DialProducer(ctx, queue.ProducerOptions{Runtime: rt}, address))
	defer producer.Close()
	send := func(order string) {
		orExit(producer.Send(ctx, queue.Message{Body: []byte(order), ID: sha256.Sum256([]byte(order))}))
	}
	send("order 1")
	send("order 1") // as if its confirm had been lost
	send("order 2")

	worker := orExit(queue.DialConsumer(ctx, queue.ConsumerOptions{Runtime: rt}, address))
	defer worker.Close()
	for job, err := range worker.Messages(ctx) {
		check(err)
		fmt.Println(string(job.Body))
		job.Ack()
		if string(job.Body) == "order 2" {
			break
		}
	}
	// Output:
	// order 1
	// order 2
}
