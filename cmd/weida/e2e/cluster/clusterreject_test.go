//go:build cluster

package cluster

import (
	"testing"

	"github.com/weir-agent/weir/cmd/weida/e2e/internal/weidatest"
	queues "github.com/weir-agent/weir/weida/queue"
)

// A node passes a consumer's rejection on to the queue's owner.
func TestClusterRelaysRejections(t *testing.T) {
	t.Parallel()
	nodes := weidatest.ThreeNodes(t)
	weidatest.Configure(t, nodes)
	weidatest.LaunchAll(t, nodes)
	for _, args := range [][]string{{"/dead"}, {"/q", "--max-attempts", "100", "--dead-letter", "/dead"}} {
		create := []string{"queue", "create", weidatest.Patiently, "--admin", nodes[0].Admin()}
		if r := weidatest.Run(t, nil, append(create, args...)...); r.Code != 0 {
			t.Fatal(r.Err)
		}
	}
	producer, err := queues.DialProducer(t.Context(), queues.ProducerOptions{}, nodes[0].Socket("/q"))
	weidatest.Succeed(t, err)
	defer producer.Close()
	_, err = producer.Send(t.Context(), queues.Message{Body: []byte("invalid")})
	weidatest.Succeed(t, err)
	consumer, err := queues.DialConsumer(t.Context(), queues.ConsumerOptions{}, nodes[1].Socket("/q"), nodes[2].Socket("/q"))
	weidatest.Succeed(t, err)
	defer consumer.Close()
	go func() { // a change of owner repeats the delivery, while 100 attempts would take over an hour
		for job, err := range consumer.Messages(t.Context()) {
			if err == nil {
				job.Reject()
			}
		}
	}()
	weidatest.Run(t, nil, "sub", nodes[0].Socket("/dead"), "--queue", "--count", "1").Want(t, 0, "invalid\n", "")
}
