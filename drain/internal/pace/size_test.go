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

func TestTimeoutsWithASuccessBetweenThemLeaveTheSize(t *testing.T) {
	d := newDriver()
	d.records = 100
	d.repeat(1, timedOut, accepted)
	d.call(time.Second, timedOut)
	equal(t, "limit", d.Size().Records, math.MaxInt)
}

func TestASuccessfulTrialResetsThePauseBetweenTrials(t *testing.T) {
	z := sizing{limit: Size{20, 20}, proven: Size{10, 10}, original: 100, pause: time.Minute}
	z.accepted(Size{20, 20}, true, time.Unix(1e9, 0))
	equal(t, "sizing", z, sizing{limit: Size{40, 40}, proven: Size{20, 20}, original: 100})
}

func TestALimitOfNoBytesCouldNeverDouble(t *testing.T) {
	d := newDriver()
	d.Shrink(Size{Records: 1}, d.now)
	equal(t, "limit", d.Size(), Size{1, 1})
}
