package broker_test

import (
	"context"
	"crypto/sha256"
	"fmt"
	"log"
	"os"
	"time"

	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/broker"
	"github.com/weir-agent/weir/weida/broker/wabstore"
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

	producer := rt.Requester(weida.ClientTLS{})
	check(producer.Connect(ctx, address))
	confirm := orExit(producer.Request(ctx, weida.Meta{}, []byte("resize cat.jpg")))
	fmt.Println(confirm.Meta().Achieved.Value)

	worker := rt.Subscriber(weida.ClientTLS{})
	check(worker.Subscribe(""))
	check(worker.Connect(ctx, address))
	check(worker.Grant("", 10)) // 10 messages in total, not at a time
	job := orExit(worker.Recv(ctx))
	work := orExit(job.Collect(1000))
	fmt.Println(string(work))
	job.Settle(len(work))
	// Output:
	// stored
	// resize cat.jpg
}

// When a broker or a cluster's node dies, a request may fail whether or not its message was stored. A
// producer resends it with the same record id, and the queue stores it once.
func Example_resend() {
	ctx := context.Background()
	rt := orExit(weida.NewRuntime(weida.Options{}))
	defer rt.Shutdown()
	address, stop := serveJobs(rt)
	defer stop()

	// In a cluster, connect to each node. Connect tries only once, so repeat it for one that was down.
	producer := rt.Requester(weida.ClientTLS{}) // with an Identity if the broker lists its clients
	check(producer.Connect(ctx, address))
	send := func(order string) {
		id := sha256.Sum256([]byte(order)) // the same for each attempt
		meta := weida.Meta{Extensions: []weida.Extension{{Key: broker.RecordIDExtension, Value: string(id[:])}}}
		for {
			attempt, cancel := context.WithTimeout(ctx, 10*time.Second)
			_, err := producer.Request(attempt, meta, []byte(order))
			cancel()
			if err == nil {
				return
			}
			log.Print(err)
			time.Sleep(time.Second)
		}
	}
	send("order 1")
	send("order 1") // as if its confirm had been lost
	send("order 2")

	worker := rt.Subscriber(weida.ClientTLS{})
	check(worker.Subscribe(""))
	check(worker.Connect(ctx, address))
	check(worker.Grant("", 2))
	for range 2 {
		job := orExit(worker.Recv(ctx))
		order := orExit(job.Collect(1000))
		fmt.Println(string(order))
		job.Settle(len(order))
	}
	// Output:
	// order 1
	// order 2
}
