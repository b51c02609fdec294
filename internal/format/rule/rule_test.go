package rule

import (
	"errors"
	"slices"
	"testing"

	"github.com/weir-agent/weir/wab/record"
)

func setOf(t *testing.T, only, except []string) *Set {
	t.Helper()
	parse := func(texts []string) (rules []Rule) {
		for _, text := range texts {
			r, err := Parse(text)
			if err != nil {
				t.Fatal(err)
			}
			rules = append(rules, r)
		}
		return rules
	}
	return NewSet(parse(only), parse(except), func(r *record.Record) error {
		if len(r.Payload) == 0 {
			return errors.New("unreadable")
		}
		return nil
	})
}

func recordOf(payload string) *record.Record { return &record.Record{Payload: []byte(payload)} }

func TestARuleMatchesTheWholeValue(t *testing.T) {
	for _, tc := range []struct {
		rule, payload string
		matches       bool
	}{
		{"{.t}=order.*", `{"t":"order.paid"}`, true},
		{"{.t}=order.*", `{"t":"order."}`, true},
		{"{.t}=order.*", `{"t":"orders"}`, false},
		{"{.t}=order.*", `{"t":"Order.paid"}`, false},
		{"{.t}=order.*", `{"t":"my.order.paid"}`, false},
		{"{.t}=order.*", "\ufeff{\"t\":\"order\\u002epaid\"}\r\n", true},
		{" {.t} = order ", `{"t":"order"}`, true},
		{"{.t}=order", `{"t":"orders"}`, false},
		{"{.t}=a*a", `{"t":"a"}`, false},
		{"{.t}=*a*b*", `{"t":"ba"}`, false},
		{"{.t}=*a*ab", `{"t":"aab"}`, true},
		{"{.t}=a=b}=[?]", `{"t":"a=b}=[?]"}`, true},
		{"{.t}/{.r}=order.*/eu", `{"t":"order.paid","r":"eu"}`, true},
		{"{.t}/{.r}=order.*/*", `{"t":"order.paid"}`, false},
		{"{.t}=5*", `{"t":503}`, true},
		{"{.t}=false", `{"t":false}`, true},
		{"{.t}=", `{"t":""}`, true},
		{"{.t}=", `{}`, false},
		{"{.t}=*", `{"t":null}`, false},
		{"{.t}=*", `{"t":"cut`, false},
		{"{.t|a=b}=a=b", `{}`, true},
		{"{message}=*ERROR*", `an ERROR here`, true},
	} {
		r := recordOf(tc.payload)
		if got := setOf(t, []string{tc.rule}, nil).Wants(r); got != tc.matches {
			t.Errorf("only %s wants %s: %t", tc.rule, tc.payload, got)
		}
		if got := setOf(t, nil, []string{tc.rule}).Wants(r); got == tc.matches {
			t.Errorf("except %s wants %s: %t", tc.rule, tc.payload, got)
		}
	}
}

func TestWhatIsNoRuleIsRefused(t *testing.T) {
	for _, text := range []string{
		"", "order.*", "type=order", ".type=order", "{.type}", "{type}=a", "{.type}==a", "{.type}!=a", "{.n}>=5",
		"{.type}=~a", "{.type=a", "{id}=*", "{date}=2026*",
	} {
		if _, err := Parse(text); err == nil {
			t.Errorf("%q is accepted", text)
		}
	}
}

func TestExceptOverridesOnlyAndAnUnreadableRecordIsWanted(t *testing.T) {
	s := setOf(t, []string{"{.t}=a*", "{.t}=b"}, []string{"{.t}=ax"})
	for payload, want := range map[string]string{
		`{"t":"a"}`: "", `{"t":"b"}`: "", ``: "",
		`{"t":"ax"}`: "it matches {.t}=ax in except",
		`{"t":"c"}`:  "it matches no rule in only: {.t}=a*, {.t}=b",
	} {
		if got := s.WhyNot(recordOf(payload)); got != want {
			t.Errorf("%s: got %q, want %q", payload, got, want)
		}
	}
}

func TestTheIDDependsOnTheRulesButNotOnTheirOrder(t *testing.T) {
	a, b := []string{"{.t}=a"}, []string{"{.t}=b"}
	if setOf(t, slices.Concat(a, b), nil).ID() != setOf(t, slices.Concat(b, a), nil).ID() ||
		setOf(t, a, b).ID() == setOf(t, b, a).ID() || setOf(t, nil, nil).ID() != 0 {
		t.Error("the ids do not follow the rules")
	}
}

func TestARuleIsUnmatchedFromTheStartOrAfterALongGap(t *testing.T) {
	s := setOf(t, []string{"{.t}=*", "{.t}=rare", "{.t}=never"}, nil)
	wantAfter := func(records int, payload string, unmatched int) {
		t.Helper()
		for range records {
			s.Wants(recordOf(payload))
		}
		if got := s.Unmatched(); len(got) != unmatched {
			t.Errorf("unmatched: %v, want %d", got, unmatched)
		}
	}
	wantAfter(firstRecords-1, `{"t":"usual"}`, 0)
	wantAfter(1, `{"t":"rare"}`, 1)
	wantAfter(recentRecords-1, `{"t":"usual"}`, 1)
	wantAfter(1, `{"t":"usual"}`, 2)
}
