package broker

import (
	"fmt"
	"math"
	"testing"
	"time"
)

// failingConsumer is a queue with a clock that the test sets, and a consumer that returns every message.
type failingConsumer struct {
	q   *Queue
	now time.Time
}

func newFailingConsumer(t *testing.T, messages int) *failingConsumer {
	q, err := NewQueue(Config{Bytes: math.MaxInt, RetryDelay: time.Second, MaxRetryDelay: 4 * time.Second}, State{})
	if err == nil {
		err = q.Subscribe(Key{})
	}
	for i := 0; i < messages && err == nil; i++ {
		_, _, err = q.Admit(new(Message))
	}
	if err != nil {
		t.Fatal(err)
	}
	c := &failingConsumer{q: q}
	q.clock = func() time.Time { return c.now }
	return c
}

// run lets a second pass, raises the credit to limit, and returns what is delivered.
func (c *failingConsumer) run(limit uint64) (all []Delivery) {
	c.now = c.now.Add(time.Second)
	c.q.endDelays()
	c.q.Grant(Key{}, limit)
	for c.q.Work() {
		c.q.Step()
		for _, d := range c.q.Done(nil).Deliver {
			all = append(all, d)
			c.q.Requeue(d.Seq, d.Attempt)
		}
	}
	return all
}

func TestRetryDelayDoublesUpToItsLimit(t *testing.T) {
	c := newFailingConsumer(t, 1)
	for second, want := range "xx.x...x...x" {
		if got := len(c.run(100)); (got == 1) != (want == 'x') {
			t.Fatalf("%d deliveries in second %d", got, second)
		}
	}
}

// The consumer is so slow that a retry is always due.
func TestRetriesDoNotStarveOtherMessages(t *testing.T) {
	c := newFailingConsumer(t, 100)
	c.run(2) // with a credit of 1, it would be promised the order
	first := 0
	for n := range uint64(100) {
		if c.run(n + 3)[0].Attempt == 1 {
			first++
		}
	}
	if first != 50 {
		t.Errorf("%d of 100 deliveries are first ones, want half", first)
	}
}

func TestAConsumerThatFailsEverythingDoesNotGetTheWholeBacklog(t *testing.T) {
	c := newFailingConsumer(t, maxReturned+1000)
	if got := len(c.run(math.MaxUint64)); got < maxReturned || got > maxReturned+defaultMaxUnsettled {
		t.Fatalf("%d messages are delivered, want about %d", got, maxReturned)
	}
	other := Key{Consumer: 1}
	if err := c.q.Subscribe(other); err != nil {
		t.Fatal(err)
	}
	c.q.Grant(other, 5)
	for c.q.Work() {
		c.q.Step()
		c.q.Done(nil)
	}
	if got, _ := c.q.Delivered(other); got != 5 {
		t.Errorf("another consumer gets %d messages, want 5", got)
	}
}

func TestOrderForASoleConsumer(t *testing.T) {
	for name, c := range map[string]struct {
		credit       uint64
		maxUnsettled int
		failures     map[Seq]uint64
		want         string
	}{
		"a credit of 1 keeps the order":          {1, 256, map[Seq]uint64{1: 1, 3: 6}, "12345"},
		"a larger credit lets others pass":       {2, 256, map[Seq]uint64{1: 1}, "23451"},
		"a message that keeps failing is passed": {1, 256, map[Seq]uint64{1: 7}, "23451"},
		"bad messages stop the queue only once":  {1, 256, map[Seq]uint64{1: 99, 2: 3}, "3452"},
		"MaxUnsettled of 1 always waits":         {5, 1, map[Seq]uint64{1: 10}, "12345"},
	} {
		t.Run(name, func(t *testing.T) {
			consumer := newFailingConsumer(t, 5)
			q, limit, settled := consumer.q, c.credit, ""
			q.config.MaxUnsettled = c.maxUnsettled
			q.Grant(Key{}, limit)
			for range 100 {
				consumer.now = consumer.now.Add(time.Second)
				q.endDelays()
				for q.Work() {
					q.Step()
					for _, d := range q.Done(nil).Deliver {
						if d.Attempt <= c.failures[d.Seq] {
							q.Requeue(d.Seq, d.Attempt)
						} else {
							q.Settle(d.Seq)
							settled += fmt.Sprint(d.Seq)
						}
						limit++
						q.Grant(Key{}, limit)
					}
				}
			}
			if settled != c.want {
				t.Errorf("settled %s, want %s", settled, c.want)
			}
		})
	}
}

func TestACreditOfOneDoesNotWaitThroughALongDelay(t *testing.T) {
	c := newFailingConsumer(t, 2)
	c.q.config.RetryDelay = time.Hour
	c.run(1)
	if got := c.run(2); len(got) != 1 || got[0].Seq != 2 {
		t.Errorf("delivered %+v, want the second message", got)
	}
}

func TestAGrantThatOvertakesItsReport(t *testing.T) {
	for name, want := range map[string]uint64{"the message is returned": 1, "it is settled": 2, "no report comes": 2} {
		q := newFailingConsumer(t, 2).q
		delivered := func() uint64 {
			for q.Work() {
				q.Step()
				q.Done(nil)
			}
			n, _ := q.Delivered(Key{})
			return n
		}
		q.Grant(Key{}, 1)
		delivered()
		sub := q.awaitReport(Key{}, 2)
		q.Grant(Key{}, 2)
		if delivered() != 1 {
			t.Fatal("the second message is delivered before the report on the first")
		}
		switch name {
		case "the message is returned":
			q.Requeue(1, 1)
		case "it is settled":
			q.Settle(1)
		default:
			q.stopAwaiting(sub, sub.awaited)
		}
		if got := delivered(); got != want {
			t.Errorf("%s: %d deliveries, want %d", name, got, want)
		}
	}
}
