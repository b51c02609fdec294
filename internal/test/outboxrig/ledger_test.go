package outboxrig

import "testing"

func TestTheLedgerNoticesEachBrokenGuarantee(t *testing.T) {
	first := Request{Event: "a", Version: 1, ID: "1"}
	second := Request{Event: "b", Version: 2, ID: "2"}
	for name, c := range map[string]struct {
		accepted []Request
		want     Ledger
	}{
		"a duplicate": {[]Request{first, second, first}, Ledger{Duplicates: 1}},
		"lost":        {[]Request{first}, Ledger{Lost: 1}},
		"rolled back": {[]Request{first, second, {Event: "c", Version: 3, ID: "3"}}, Ledger{Phantom: 1}},
		"reordered":   {[]Request{second, first}, Ledger{OutOfOrder: 1}},
		"two ids":     {[]Request{first, second, {Event: "a", ID: "3"}}, Ledger{Duplicates: 1, TwoIDs: 1}},
		"one id":      {[]Request{first, {Event: "b", Version: 2, ID: "1"}}, Ledger{SharedIDs: 1}},
	} {
		c.want.Events = 2
		got := Compare([]string{"a", "b"}, c.accepted)
		if got != c.want || got.Holds() != (name == "a duplicate") {
			t.Errorf("%s: %v, holds: %t", name, got, got.Holds())
		}
	}
}
