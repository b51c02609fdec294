//go:build linux || darwin

package main

import (
	"context"
	"os"
	"testing"

	"github.com/weir-agent/weir/internal/test/testaddr"
	"github.com/weir-agent/weir/weida"
)

func TestAConsumerMayWaitForItsQueue(t *testing.T) {
	t.Setenv("WEIDA_BROKER_WAIT_FOR_QUEUES", "true")
	t.Setenv("WEIDA_BROKER_LISTEN", testaddr.Reserve(t))
	_, file := brokerDir(t, "[[queue]]\npath = \"/q\"\n")
	p, urls := broker(t, file, 1)
	late := urls[0] + "-late"
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	rt, err := weida.NewRuntime(weida.Options{})
	succeed(t, err)
	defer rt.Shutdown()
	consumer := rt.Subscriber(weida.ClientTLS{})
	succeed(t, consumer.Connect(ctx, late))
	events := consumer.Events()
	succeed(t, consumer.Subscribe(""))
	run(t, nil, "request", urls[0], "--data", "a refusal would come first").want(t, 0, "\n", "")
	p.mustStop()

	text, err := os.ReadFile(file)
	succeed(t, err)
	succeed(t, os.WriteFile(file, append(text, "[[queue]]\npath = \"/q-late\"\n"...), 0o600))
	broker(t, file, 2)
	run(t, nil, "request", late, "--data", "first").want(t, 0, "\n", "")
	go func() {
		for _, err := events.Next(ctx); err == nil; _, err = events.Next(ctx) {
			_ = consumer.Grant("", 1) // it fails until the consumer has reconnected
		}
	}()
	in, err := consumer.Recv(ctx)
	succeed(t, err)
	if got, err := in.Collect(100); string(got) != "first" {
		t.Errorf("got %q, %v", got, err)
	}
}
