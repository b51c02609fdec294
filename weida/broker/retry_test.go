package broker

import (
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
	first := 0
	for n := range uint64(100) {
		if c.run(n + 1)[0].Attempt == 1 {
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
