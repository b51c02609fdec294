package blame

import (
	"slices"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/delivery/order"
)

var (
	unordered = order.Rule{}
	inOrder   = order.Rule{Key: order.Stream, Patience: order.Short}
	series    = order.Rule{Key: order.Stream, Patience: order.Long}
	strict    = order.Rule{Key: order.Shard, Patience: order.Unlimited}
)

// request is one request that fails again and again, a second apart.
type request struct {
	Failure
	classifier Classifier
	prober     Prober
}

func newRequest(rule order.Rule, class Class, records int) *request {
	f := Failure{Answer: Answer{Class: class, Status: 1}, Records: records, Alone: records == 1, End: time.Unix(1e9, 0)}
	return &request{Failure: f, classifier: NewClassifier(rule, 0)}
}

func (r *request) fail() Verdict {
	r.Number++
	r.FirstLater = r.Number + 1
	r.Start = r.End
	r.End = r.End.Add(time.Second)
	v := r.classifier.Failed(r.Failure)
	r.prober.Consider(&r.classifier, r.Failure, v)
	r.History = v.History
	return v
}

func (r *request) acceptAnother() {
	r.Number++
	r.classifier.Accepted(r.Number, History{}, false)
}

func TestWhenRecordsAreHalvedOrParked(t *testing.T) {
	const never = 100
	unsent := newRequest(unordered, Failed, 1)
	unsent.Unsent = true
	for name, tc := range map[string]struct {
		*request
		othersPass bool
		fate       Fate
		failures   int
	}{
		"too large":               {newRequest(unordered, TooLarge, 8), false, Bisect, 1},
		"rejected":                {newRequest(unordered, Rejected, 8), false, Bisect, 2},
		"rejected alone":          {newRequest(unordered, Rejected, 1), false, Park, 2},
		"an outage":               {newRequest(unordered, Failed, 8), false, Retry, never},
		"fails while others pass": {newRequest(unordered, Failed, 1), true, Park, 3},
		"the same in order":       {newRequest(inOrder, Failed, 1), true, Park, 11},
		"throttled":               {newRequest(unordered, Throttled, 8), true, Bisect, 11},
		"a throttled metric":      {newRequest(series, Throttled, 1), true, Retry, never},
		"never overtaken":         {newRequest(strict, Rejected, 1), true, Retry, never},
		"not sent":                {unsent, true, Retry, never},
	} {
		fate, failures := Retry, 0
		for ; fate == Retry && failures < never; failures++ {
			fate = tc.fail().Fate
			if tc.othersPass {
				tc.acceptAnother()
			}
		}
		if fate != tc.fate || failures != tc.failures {
			t.Errorf("%s: fate %d after %d failures, want %d after %d", name, fate, failures, tc.fate, tc.failures)
		}
	}
}

func TestAnEndpointThatRejectsEverythingUsesUpTheCredit(t *testing.T) {
	for before, want := range map[int]int{0: 31, 1000: 0} {
		r := newRequest(unordered, Rejected, 1)
		r.classifier = NewClassifier(unordered, before)
		parked := 0
		for range 100 {
			parked += r.fail().Parked
		}
		if v := r.fail(); parked != want || !v.Lasting {
			t.Errorf("%d parked after %d, want %d; the last verdict is %+v", parked, before, want, v)
		}
	}
}

func TestAsManyFailuresAsUsualAreChance(t *testing.T) {
	r := newRequest(unordered, Failed, 8)
	r.fail()
	r.fail()
	r.classifier.Accepted(r.Number, r.History, false)
	r.History = History{}
	if got := []Cause{r.fail().Cause, r.fail().Cause, r.fail().Cause}; !slices.Equal(got, []Cause{Chance, Chance, Endpoint}) {
		t.Errorf("the causes are %v", got)
	}
}

func TestWhichFailuresAreFollowedByAProbe(t *testing.T) {
	for name, tc := range map[string]struct {
		*request
		want []int
	}{
		"errors":          {newRequest(unordered, Failed, 1), []int{4, 5, 6, 8, 9, 10, 11, 12, 13, 14, 16}},
		"errors in order": {newRequest(inOrder, Failed, 1), []int{10, 11, 12, 13, 14, 16}},
		"throttled":       {newRequest(unordered, Throttled, 1), []int{10, 12, 16}},
		"never overtaken": {newRequest(strict, Failed, 1), nil},
	} {
		var got []int
		for failure := 1; failure <= 16; failure++ {
			tc.fail()
			if tc.prober.Due() {
				got = append(got, failure)
				tc.prober.Target(unordered, 100, false)
				tc.prober.Cancel()
			}
		}
		if !slices.Equal(got, tc.want) {
			t.Errorf("%s: probes after failures %v, want %v", name, got, tc.want)
		}
	}
}

func TestProbesTryTheNearestThenTheNewestThenSpreadOut(t *testing.T) {
	p := Prober{reach: opening}
	for i, want := range []int{0, Newest, 50, 25, 75} {
		if got := p.Target(unordered, 100, i < 2); got != want {
			t.Errorf("probe %d is record %d, want %d", i, got, want)
		}
	}
}

func TestAThrottledProbeIsReplacedOnlyAfterAnotherKindOfFailure(t *testing.T) {
	for class, want := range map[Class]int{Failed: 8, Throttled: 0} {
		r := newRequest(unordered, class, 8)
		for range 10 {
			r.fail()
		}
		replaced := 0
		for replaced < 100 && r.prober.Throttled() {
			replaced++
		}
		if replaced != want {
			t.Errorf("class %d: %d replacements, want %d", class, replaced, want)
		}
	}
}

// Otherwise a record would be parked for the 429, and every record after it for the same answer.
func TestAnotherFailureDoesNotMakeAQuotaTheFaultOfTheRecords(t *testing.T) {
	r := newRequest(unordered, Rejected, 8)
	r.fail()
	r.acceptAnother()
	r.Class = Throttled
	for range 30 {
		if v := r.fail(); v.Cause == Records {
			t.Fatalf("got %+v", v)
		}
	}
}

func TestAPartOfARequestGetsItsOwnTries(t *testing.T) {
	r := newRequest(unordered, Rejected, 8)
	r.fail()
	if !r.History.WasRejected() || r.History.Part().WasRejected() {
		t.Error("only the whole request was rejected")
	}
	r.History = r.History.Part()
	if v := r.fail(); v.Fate != Retry {
		t.Errorf("the first failure of a part gives %+v", v)
	}
}

func TestAnAcceptedParkedRecordEndsTheTrustInItsAnswer(t *testing.T) {
	r := newRequest(unordered, Rejected, 1)
	r.fail()
	if v := r.fail(); v.Fate != Park || !r.classifier.known(r.Failure) {
		t.Fatalf("got %+v", v)
	}
	r.classifier.Mistaken(r.End)
	if r.classifier.known(r.Failure) || r.classifier.byChance(Rejected) == 0 {
		t.Errorf("the classifier still trusts the answer: %+v", r.classifier)
	}
}

func TestPassingRejectedRecordsEarnsTheCreditForARun(t *testing.T) {
	for passing, want := range map[bool]int{false: Credit, true: RunCredit} {
		r := newRequest(unordered, Rejected, 1)
		r.fail()
		r.classifier.Accepted(r.Number+1, History{}, passing)
		r.Passed = true
		if got := r.classifier.credit(r.Failure); got != want {
			t.Errorf("passing %t: the credit is %d, want %d", passing, got, want)
		}
	}
}

func TestAProbeUnderStrictOrderOvertakesNothing(t *testing.T) {
	r := newRequest(strict, Denied, 8)
	r.fail()
	for range 2 {
		if !r.prober.Due() || r.prober.Target(strict, 8, true) != 0 {
			t.Fatalf("the prober is %+v", r.prober)
		}
	}
	r.prober.Accepted()
	if r.prober.Due() {
		t.Error("a probe follows an accepted request")
	}
}

func TestAnOutageDoesNotUseUpThePatienceOfASeries(t *testing.T) {
	patience := Failed.Patience(series)
	r := newRequest(series, Failed, 1)
	r.fail()
	r.Unsent = true
	r.fail()
	r.End = r.End.Add(2 * patience)
	r.Unsent = false
	outageEnded := r.End
	for r.fail().Fate == Retry && r.End.Sub(outageEnded) < 2*patience {
		r.acceptAnother()
	}
	if waited := r.End.Sub(outageEnded); (waited - patience).Abs() > 5*time.Second {
		t.Errorf("the record was retried for %v after the outage, want %v", waited, patience)
	}
}
