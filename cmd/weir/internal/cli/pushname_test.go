package cli

import (
	"crypto/sha256"
	"fmt"
	"strings"
	"testing"

	weir "github.com/weir-agent/weir/clients/go"
)

// A rerun of push --name skips exactly the records that weir has.
func TestWhatANamedPushSendsAgain(t *testing.T) {
	delivered := pickyDaemon(t, "max_in_flight = 1\n[socket]\nmax_payload_bytes = '4KiB'", "ndjson", "")
	withGap := "a\n" + strings.Repeat("x", 8<<10) + "\nc\n"
	for i, c := range []struct {
		name    string
		earlier []string // inputs
		input   string
		flag    string
		sends   string
		says    string
		fails   bool
	}{
		{name: "a first run", input: "a\nb\n", sends: "a b"},
		{name: "no input", earlier: []string{"a\n"}},
		{name: "the same input", earlier: []string{"a\nb\n"}, input: "a\nb\n"},
		{name: "a longer input", earlier: []string{"a\n", "a\nb\n"}, input: "a\nb\nc\n", sends: "c"},
		{name: "a shorter input", earlier: []string{"a\nb\n"}, input: "a\n", sends: "a", says: "does not continue"},
		{name: "a changed record", earlier: []string{"a\nb\n"}, input: "a\nc\n", sends: "a c", says: "does not continue"},
		{name: "a moved boundary", earlier: []string{"a\nbc\nd\n"}, input: "a\nb\ncd\n", sends: "a b cd"},
		{name: "a changed input again", earlier: []string{"a\nb\n", "a\nc\n"}, input: "a\nc\n"},
		{name: "another input between", earlier: []string{"a\n", "z\n"}, input: "a\n"},
		{name: "a completed record", earlier: []string{"a\nb"}, input: "a\nbc\n", sends: "bc", says: "had no end"},
		{name: "a refused record", earlier: []string{withGap}, input: withGap, sends: "a", says: "weir lacks records", fails: true},
		{
			name: "a refused record, kept going", earlier: []string{withGap, withGap + "d\n"}, input: withGap + "d\ne\n",
			flag: "--keep-going", sends: "e", says: "lacks 1 of the first 4 records, refused or lost in an earlier run; " +
				"the longest is record 2, with 8192 bytes", fails: true,
		},
	} {
		push := func(input, flag string) (said string, failed bool) {
			var out strings.Builder
			code := Main(strings.Fields(fmt.Sprintf("push --name n%d %s", i, flag)), strings.NewReader(input), &out, &out)
			output(t, "drain", "wait")
			return out.String(), code != 0
		}
		for _, input := range c.earlier {
			push(input, "--keep-going")
		}
		before := len(delivered())
		said, failed := push(c.input, c.flag)
		sent := strings.Join(delivered()[before:], " ")
		if c.fails && c.flag == "" { // the record after the refused one may already be in flight
			sent = strings.TrimSuffix(sent, " c")
		}
		if sent != c.sends || failed != c.fails || !strings.Contains(said, c.says) {
			t.Errorf("%s: sent %q, want %q; failed: %t; output: %s", c.name, sent, c.sends, failed, said)
		}
	}
}

// Version 1.1.0 stored only a count. The first rerun adds the hash, so that later ones compare the whole input.
func TestANamedPushAddsAHashToACount(t *testing.T) {
	pickyDaemon(t, "", "ndjson", "")
	first := sha256.Sum256([]byte("a"))
	p := weir.NewProducer(weir.ProducerOptions{Path: "weir-data/weir.sock"})
	_, err := p.Resume(t.Context(), fmt.Sprintf("orders %x", first[:16]), 0)
	must(t, err)
	for _, text := range []string{"a", "b"} {
		must(t, p.Send(t.Context(), []byte(text), func(weir.Outcome) {}))
	}
	must(t, p.Close(t.Context()))
	for _, run := range []struct{ input, says string }{{"a\nb\n", "but no hash"}, {"a\nc\n", "does not continue"}} {
		var out strings.Builder
		code := Main([]string{"push", "--name", "orders"}, strings.NewReader(run.input), &out, &out)
		if code != 0 || !strings.Contains(out.String(), run.says) {
			t.Errorf("%q: exit status %d: %s", run.input, code, &out)
		}
	}
}

func TestAnEmptyNameIsRefused(t *testing.T) {
	wantOutput(t, 2, "--name is empty", "push", "--name", "")
}
