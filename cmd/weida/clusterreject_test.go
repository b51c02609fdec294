//go:build cluster

package main

import (
	"testing"

	queues "github.com/weir-agent/weir/weida/queue"
)

// A node passes a consumer's rejection on to the queue's owner.
func TestClusterRelaysRejections(t *testing.T) {
	t.Parallel()
	nodes := threeNodes(t)
	configure(t, nodes)
	launchAll(t, nodes)
	for _, args := range [][]string{{"/dead"}, {"/q", "--max-attempts", "100", "--dead-letter", "/dead"}} {
		create := []string{"queue", "create", patiently, "--admin", nodes[0].admin()}
		if r := run(t, nil, append(create, args...)...); r.code != 0 {
			t.Fatal(r.err)
		}
	}
	producer, err := queues.DialProducer(t.Context(), queues.ProducerOptions{}, nodes[0].socket("/q"))
	succeed(t, err)
	defer producer.Close()
	_, err = producer.Send(t.Context(), queues.Message{Body: []byte("invalid")})
	succeed(t, err)
	consumer, err := queues.DialConsumer(t.Context(), queues.ConsumerOptions{}, nodes[1].socket("/q"), nodes[2].socket("/q"))
	succeed(t, err)
	defer consumer.Close()
	go func() { // a change of owner repeats the delivery, while 100 attempts would take over an hour
		for job, err := range consumer.Messages(t.Context()) {
			if err == nil {
				job.Reject()
			}
		}
	}()
	run(t, nil, "sub", nodes[0].socket("/dead"), "--queue", "--count", "1").want(t, 0, "invalid\n", "")
}
