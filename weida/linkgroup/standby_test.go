package linkgroup_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-agent/weir/weida/linkgroup"
)

func TestAStandbyThatLeavesChangesNothing(t *testing.T) {
	consumer := linkgroup.NewConsumer(linkgroup.NewCode())
	queue := linkgroup.Queue{Group: linkgroup.NewCode(), Path: "/q"}
	first, second, third := consumer.Join(queue, nil), consumer.Join(queue, nil), consumer.Join(queue, nil)
	second.Leave()
	second.Leave()
	if !first.Active() || third.Active() {
		t.Fatal("the first link must stay the only active one")
	}
	first.Leave()
	if !third.Active() {
		t.Fatal("the remaining standby has not taken over")
	}
	third.Leave()
	if !consumer.Join(queue, nil).Active() {
		t.Error("a link waits in an empty line")
	}
}

func TestLinksToABrokerWithoutAGroupAreAllActive(t *testing.T) {
	code := linkgroup.CodeOf("cluster")
	if got := linkgroup.Find([]uint64{1, code}); got != code {
		t.Errorf("got the group %x, want %x", got, code)
	}
	var consumer *linkgroup.Consumer
	for range 2 {
		place := consumer.Join(linkgroup.Queue{Group: linkgroup.Find([]uint64{1, 2})}, nil)
		defer place.Leave()
		if !place.Active() {
			t.Error("a link waits")
		}
	}
}

type link struct {
	silent, dead bool
	place        *linkgroup.Place
}

func (l *link) Silent() bool              { return l.silent }
func (l *link) Ping(context.Context) bool { return !l.dead }
func (l *link) Abandon()                  { l.place.Leave() }

func TestAStandbyReplacesOnlyALinkThatHasFailedAlone(t *testing.T) {
	gone := link{silent: true, dead: true}
	for _, c := range []struct {
		active, standby link
		want            bool
	}{
		{gone, link{}, true},
		{gone, link{silent: true}, false},
		{gone, link{dead: true}, false},
		{link{silent: true}, link{}, false},
		{link{dead: true}, link{}, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			consumer := linkgroup.NewConsumer(linkgroup.NewCode())
			queue := linkgroup.Queue{Group: linkgroup.NewCode()}
			c.active.place = consumer.Join(queue, &c.active)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			if got := consumer.Join(queue, &c.standby).Wait(ctx.Done()); got != c.want {
				t.Errorf("%+v: got %v", c, got)
			}
		})
	}
}
