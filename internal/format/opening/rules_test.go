package opening

import (
	"context"
	"net/http"
	"slices"
	"testing"

	"github.com/weir-agent/weir/internal/format/rule"
	"github.com/weir-agent/weir/internal/format/storedhttp"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab/record"
)

func parseRules(t *testing.T, texts []string) (rules []rule.Rule) {
	t.Helper()
	for _, text := range texts {
		r, err := rule.Parse(text)
		if err != nil {
			t.Fatal(err)
		}
		rules = append(rules, r)
	}
	return rules
}

type acceptingSink struct{ able sinks.Abilities }

func (s acceptingSink) Abilities() sinks.Abilities { return s.able }

func (acceptingSink) Deliver(_ context.Context, b sinks.Batch) []sinks.Outcome {
	return slices.Repeat([]sinks.Outcome{{Verdict: sinks.Delivered}}, len(b.Records))
}

func (acceptingSink) Close() error { return nil }

// A sink that replays or forwards requests sends a body that weir cannot decompress, such as Prometheus's snappy.
func TestARuleOnAHeaderAppliesToARequestWhoseBodyCannotBeRead(t *testing.T) {
	const ownTenant, otherTenant, ofBody = "{header.X-Tenant}=a", "{header.X-Tenant}=b", "{.type}=order.*"
	table := NewTable(1, []Route{{Source: "hooks", Form: Request}})
	for _, encoding := range []string{"snappy", "br", "gzip"} {
		payload, err := storedhttp.Encode(&storedhttp.Request{
			Method: http.MethodPost, Target: "/write", Body: []byte("not gzip"),
			Header: http.Header{"X-Tenant": {"a"}, "Content-Encoding": {encoding}},
		})
		if err != nil {
			t.Fatal(err)
		}
		for _, c := range []struct {
			only, except []string
			isWanted     bool
			isInDoubt    bool
		}{
			{only: []string{ownTenant}, isWanted: true},
			{only: []string{otherTenant}},
			{except: []string{otherTenant}, isWanted: true},
			{except: []string{ownTenant}},
			{except: []string{"{source}=hooks"}},
			{only: []string{ofBody}, except: []string{ownTenant}},
			{only: []string{otherTenant}, except: []string{ofBody}},
			{only: []string{ownTenant, ofBody}, isWanted: true},
			// What the body says is unknown, and must not pass for a match or a mismatch.
			{only: []string{ofBody}, isWanted: true, isInDoubt: true},
			{only: []string{otherTenant, ofBody}, isWanted: true, isInDoubt: true},
			{only: []string{"{event_id}=evt_*"}, isWanted: true, isInDoubt: true},
			{except: []string{"{.type|none}=none"}, isWanted: true, isInDoubt: true},
		} {
			set := rule.NewSet(parseRules(t, c.only), parseRules(t, c.except), table.ForRules())
			if got := set.Wants(&record.Record{Payload: payload}); got != c.isWanted {
				t.Errorf("%s, only %q, except %q: wanted is %t", encoding, c.only, c.except, got)
			}
			if !c.isWanted {
				continue
			}
			for _, able := range []sinks.Abilities{{TakesRequests: true}, {Forwards: true}} {
				batch := sinks.Batch{Records: []record.Record{{Payload: payload}}}
				outcome := table.WrapFor(acceptingSink{able}, nil, set.IsInDoubt).Deliver(t.Context(), batch)[0]
				if isRejected := outcome.Verdict == sinks.Reject; isRejected != c.isInDoubt {
					t.Errorf("%s, only %q, except %q: the outcome is %+v", encoding, c.only, c.except, outcome)
				}
			}
		}
	}
}
