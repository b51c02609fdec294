package queue_test

import (
	"context"
	"encoding/json"
	"log"
	"os"

	"github.com/weir-agent/weir/weida/queue"
)

func ExampleConsumer() {
	ctx := context.Background()
	consumer, err := queue.DialConsumer(ctx, queue.ConsumerOptions{}, os.Getenv("QUEUE_ADDRESS"))
	if err != nil {
		log.Fatal(err)
	}
	defer consumer.Close()
	for job, err := range consumer.Messages(ctx) {
		if err != nil {
			log.Print(err)
			continue
		}
		if !json.Valid(job.Body) {
			job.Reject() // a retry cannot help
			continue
		}
		if _, err := os.Stdout.Write(job.Body); err != nil {
			job.Requeue()
			continue
		}
		job.Ack()
	}
}

func ExampleProducer() {
	ctx := context.Background()
	producer, err := queue.DialProducer(ctx, queue.ProducerOptions{}, os.Getenv("QUEUE_ADDRESS"))
	if err != nil {
		log.Fatal(err)
	}
	defer producer.Close()
	if _, err := producer.Send(ctx, queue.Message{Body: []byte(`{"resize":"cat.jpg"}`)}); err != nil {
		log.Print(err)
	}
}
