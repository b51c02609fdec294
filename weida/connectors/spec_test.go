package connectors

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weir-agent/weir/weida/connector"
)

func TestSpecsAreChecked(t *testing.T) {
	for _, c := range []struct {
		spec   Spec
		memory bool
		want   string // part of the error; empty if it is valid
	}{
		{spec: Spec{From: "zmq://*:1/rep", Listen: true, MaxConnections: 2, Convert: ConvertTopicFrame}},
		{spec: Spec{To: "zmq://h:1/req", MaxInFlight: 1}, memory: true},
		{spec: Spec{From: "zmq://[::1]:1/sub/a/b", Lossy: true}},
		{spec: Spec{To: "nng://h:1/push", Lossy: true}},
		{spec: Spec{To: "amqp1+tls://u@h//amq/queue/q", Login: connector.Login{Password: "p"}}},
		{spec: Spec{From: "mqtt://h/a/#", Lossy: true}, memory: true},
		{spec: Spec{From: "mqtt://h/a/#"}, memory: true, want: "in memory"},
		{spec: Spec{From: "zmq://h:1/pull"}, want: "no acknowledgements"},
		{spec: Spec{From: "zmq://h:1/sub"}, want: "no acknowledgements"},
		{spec: Spec{To: "zmq://h:1/push"}, want: "no acknowledgements"},
		{spec: Spec{From: "nng://h:1/pull"}, want: "no acknowledgements"},
		{spec: Spec{To: "nng://h:1/push"}, want: "no acknowledgements"},
		{spec: Spec{To: "kafka://h/t", Lossy: true}, want: "lossy has no effect"},
		{spec: Spec{To: "zmq://h:1/pull", Lossy: true}, want: "push, req"},
		{spec: Spec{From: "nng://h/pull", Lossy: true}, want: "HOST:PORT"},
		{spec: Spec{From: "zmq://h:1/rep/x"}, want: "HOST:PORT"},
		{spec: Spec{From: "zmq", Lossy: true}, want: "HOST:PORT"},
		{spec: Spec{From: "zmq+tls://h:1/rep"}, want: "neither TLS"},
		{spec: Spec{From: "zmq://u:secret@h:1/rep"}, want: "neither TLS"},
		{spec: Spec{From: "amqp1://u:secret@h/q"}, want: "contains a password"},
		{spec: Spec{From: "amqp1://h/q", Listen: true}, want: "only zmq and nng can listen"},
		{spec: Spec{From: "zmq://h:1/rep", MaxInFlight: 2}, want: "max_in_flight has no effect"},
		{spec: Spec{From: "zmq://h:1/rep", MaxConnections: 2}, want: "without listen"},
		{spec: Spec{From: "zmq://h:1/rep", MaxMessageBytes: -1}, want: "max_message_bytes"},
		{spec: Spec{From: "nats://h/s", Convert: ConvertTopicFrame}, want: "only for ZeroMQ"},
		{spec: Spec{From: "nats://h/s", Convert: "json"}, want: "labels, body or topic-frame"},
		{spec: Spec{From: "tcp://u:secret@h:1"}, want: "must begin with"},
		{spec: Spec{From: "nats://h/s", To: "nats://h/s"}, want: "exactly one"},
	} {
		c.spec.Name = "n"
		err := c.spec.Check(!c.memory)
		if text := fmt.Sprint(err); (err == nil) != (c.want == "") || !strings.Contains(text, c.want) ||
			strings.Contains(text, "secret") {
			t.Errorf("%+v: got %v, want %q", c.spec, err, c.want)
		}
	}
}
