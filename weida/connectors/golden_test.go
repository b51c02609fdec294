package connectors

import (
	"context"
	"os"
	"testing"

	"github.com/weir-agent/weir/weida/connector"
)

type goldenNotes struct{ Notes }

func (goldenNotes) Load(context.Context) (string, error) {
	text, err := os.ReadFile("../../internal/test/released/testdata/97b3ac6d-subscribed/connector-sensors")
	return string(text), err
}

type changedSubscription struct {
	connector.Remote
	ended string
}

func (s *changedSubscription) Replace(earlier string) string {
	s.ended = earlier
	return "other/#"
}

func TestTheGoldenFilterIsUnsubscribed(t *testing.T) {
	c, remote := new(Connector), new(changedSubscription)
	c.Notes = goldenNotes{}
	if _, err := c.replaceFilter(t.Context(), remote); err != nil || remote.ended != "sensors/#" {
		t.Errorf("the subscription to %q is ended, %v; want sensors/#", remote.ended, err)
	}
}
