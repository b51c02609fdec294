package pace

import (
	"math"
	"testing"
	"time"
)

func TestTheSecondTimeoutHalvesTheSize(t *testing.T) {
	d := newDriver()
	d.records = 100
	d.call(time.Second, timedOut)
	equal(t, "after one", d.Size().Records, math.MaxInt)
	d.call(time.Second, timedOut)
	equal(t, "after two", d.Size().Records, 50)
}

func TestASizeLimitIsLearnedAndTriedAgain(t *testing.T) {
	d := newDriver()
	d.records = 50
	d.Fits(Size{50, 50}, d.now)
	equal(t, "limit", d.Size().Records, 50)
	d.call(ms, accepted)
	equal(t, "on trial", d.Size().Records, 100)
	equal(t, "the size explains its failure", d.Oversized(Size{100, 100}, d.now), true)
	d.call(ms, accepted)
	equal(t, "in the pause", d.Size().Records, 50)
	d.DoubtSize()
	d.call(ms, accepted)
	equal(t, "after a random failure", d.Size().Records, 100)
	d.records = 100
	d.call(ms, accepted)
	equal(t, "after the original size was accepted", d.Size().Records, math.MaxInt)
}

func TestShrinkLastsForAMoment(t *testing.T) {
	d := newDriver()
	d.records = 50
	d.Shrink(Size{50, 50}, d.now)
	d.call(ms, accepted)
	equal(t, "limit", d.Size().Records, 50)
	d.call(time.Second, accepted)
	equal(t, "limit later", d.Size().Records, 100)
}
