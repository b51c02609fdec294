package pace

import (
	"testing"
	"time"
)

func countWhile(allowed func() bool) (n int) {
	for n < 10_000 && allowed() {
		n++
	}
	return n
}

func TestAcceptedRequestsEarnRetries(t *testing.T) {
	for failure, each := range map[Failure]int{Throttled: 1, Unavailable: 2, Error: 8, BadRecord: 32} {
		d := newDriver()
		retry := func() bool { return d.AllowRetry(0, failure) }
		d.repeat(100, accepted)
		equal(t, "retries saved up", countWhile(retry), 4*each)
		d.repeat(3, accepted)
		equal(t, "retries for three requests", countWhile(retry), 3*each)
		equal(t, "another tenant may retry", d.AllowRetry(1, failure), true)
	}
}

func TestProbesAndTheSinksOwnRetriesShareTheBudget(t *testing.T) {
	d := newDriver()
	call := d.start(Delivery)
	equal(t, "retries within a call", countWhile(func() bool { return d.AllowRetryWithin(call) }), 32)
	equal(t, "probes from the reserve", countWhile(func() bool { return d.AllowProbe(0) }), 32)
	d.End(call, accepted, d.now)
	equal(t, "a retry before the reserve is refilled", d.AllowRetry(0, Error), false)
}

func TestALowQuotaAllowsNoExtraRequests(t *testing.T) {
	d := withLowQuota()
	d.refuseFor(2*time.Second, throttled)
	d.repeat(1, throttled)
	equal(t, "retry", d.AllowRetry(0, Throttled), false)
	d.repeat(1, accepted)
	equal(t, "probe", d.AllowProbe(0), false)
	equal(t, "retry within a call", d.AllowRetryWithin(d.start(Delivery)), false)
}
