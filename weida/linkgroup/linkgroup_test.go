package linkgroup_test

import (
	"testing"

	"github.com/weir-agent/weir/weida/linkgroup"
)

func TestAStandbyTakesOverUntilTheConsumerStops(t *testing.T) {
	consumer := linkgroup.NewConsumer(linkgroup.NewCode())
	queue := linkgroup.Queue{Group: linkgroup.NewCode(), Path: "/q"}
	first, second, third := consumer.Join(queue, nil), consumer.Join(queue, nil), consumer.Join(queue, nil)
	first.Leave()
	if !second.Active() || third.Active() {
		t.Fatal("the oldest standby alone must take over")
	}

	consumer.Stop()
	second.Leave()
	if third.Active() {
		t.Error("a standby took over after Stop")
	}
	third.Leave()
	if consumer.Join(queue, nil).Active() {
		t.Error("a link that connected after Stop is active")
	}
}
