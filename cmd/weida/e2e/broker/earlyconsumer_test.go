//go:build linux || darwin

package broker

import (
	"context"
	"os"
	"testing"

	"github.com/weir-agent/weir/cmd/weida/e2e/internal/weidatest"
	"github.com/weir-agent/weir/internal/test/testaddr"
	"github.com/weir-agent/weir/weida"
)

func TestAConsumerMayWaitForItsQueue(t *testing.T) {
	t.Setenv("WEIDA_BROKER_WAIT_FOR_QUEUES", "true")
	t.Setenv("WEIDA_BROKER_LISTEN", testaddr.Reserve(t))
	_, file := weidatest.BrokerDir(t, "[[queue]]\npath = \"/q\"\n")
	p, urls := weidatest.Broker(t, file, 1)
	late := urls[0] + "-late"
	ctx, cancel := context.WithTimeout(t.Context(), weidatest.TestTimeout)
	defer cancel()
	rt, err := weida.NewRuntime(weida.Options{})
	weidatest.Succeed(t, err)
	defer rt.Shutdown()
	consumer := rt.Subscriber(weida.ClientTLS{})
	weidatest.Succeed(t, consumer.Connect(ctx, late))
	events := consumer.Events()
	weidatest.Succeed(t, consumer.Subscribe(""))
	weidatest.Run(t, nil, "request", urls[0], "--data", "a refusal would come first").Want(t, 0, "\n", "")
	p.MustStop()

	text, err := os.ReadFile(file)
	weidatest.Succeed(t, err)
	weidatest.Succeed(t, os.WriteFile(file, append(text, "[[queue]]\npath = \"/q-late\"\n"...), 0o600))
	weidatest.Broker(t, file, 2)
	weidatest.Run(t, nil, "request", late, "--data", "first").Want(t, 0, "\n", "")
	go func() {
		for _, err := events.Next(ctx); err == nil; _, err = events.Next(ctx) {
			_ = consumer.Grant("", 1) // it fails until the consumer has reconnected
		}
	}()
	in, err := consumer.Recv(ctx)
	weidatest.Succeed(t, err)
	if got, err := in.Collect(100); string(got) != "first" {
		t.Errorf("got %q, %v", got, err)
	}
}
