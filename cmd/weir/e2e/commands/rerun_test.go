package commands

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
	"github.com/weir-agent/weir/internal/test/testtier"
)

// export is a job's input, which changes between runs. All its rows differ, and no other job has them.
type export struct {
	rng  *rand.Rand
	name string
	made int
	rows []string // the first is the header
	// stored is the input as far as the latest run that sent anything has stored it, and cut means that its
	// last row had no end.
	stored []string
	cut    bool
}

func (e *export) fresh(n int) (rows []string) {
	for range n {
		e.made++
		rows = append(rows, fmt.Sprintf("%s,%d,amount", e.name, e.made))
	}
	return rows
}

// change returns what happens next, the input of that run, and the rows that can be stored.
func (e *export) change(tooLarge string) (what, text string, good []string) {
	kinds := []string{"same", "grown", "new day", "edited", "inserted", "sorted", "shorter", "torn", "refused"}
	what = kinds[e.rng.IntN(len(kinds))]
	at := 1 + e.rng.IntN(len(e.rows)-1)
	switch what {
	case "grown", "torn", "refused":
		e.rows = append(e.rows, e.fresh(2+e.rng.IntN(20))...)
	case "new day":
		e.rows = append(e.rows[:1], e.fresh(max(1, len(e.rows)-2+e.rng.IntN(3)))...)
	case "edited":
		e.rows[at] = e.fresh(1)[0]
	case "inserted":
		e.rows = slices.Insert(e.rows, at, e.fresh(3)...)
	case "sorted":
		slices.Reverse(e.rows[1:])
	case "shorter":
		e.rows = e.rows[:at+1]
	}
	good = slices.Clone(e.rows)
	last := len(good) - 1
	switch what {
	case "torn":
		good[last] = strings.TrimSuffix(good[last], "unt")
		return what, strings.Join(good, "\n"), good
	case "refused":
		return what, strings.Join(good[:last], "\n") + "\n" + tooLarge + "\n" + good[last] + "\n", good[:last]
	}
	return what, strings.Join(good, "\n") + "\n", good
}

// skips returns how many of the rows weir has proof of.
func (e *export) skips(rows []string) int {
	begins := func(n int) bool { return n <= len(rows) && slices.Equal(rows[:n], e.stored[:n]) }
	switch n := len(e.stored); {
	case begins(n):
		return n
	case e.cut && begins(n-1):
		return n - 1
	}
	return 0
}

// Each history reruns one job under one name, while its input changes and weir is killed. No row may be
// missing, and a row is stored again only if the input did not continue the last one, and push said so.
func TestRerunsWithChangedInputs(t *testing.T) {
	dir, config := filepath.Join(t.TempDir(), "data"), filepath.Join(t.TempDir(), "weir.toml")
	weirtest.WriteFile(t, config, "[socket]\nmax_payload_bytes = \"64KiB\"\n")
	file, tooLarge := filepath.Join(t.TempDir(), "export.csv"), strings.Repeat("x", 100_000)
	p := weirtest.Start(t, dir, "--config", config)
	want := map[string]int{}
	for seed := range uint64(testtier.Size(4, 20)) {
		e := &export{rng: rand.New(rand.NewPCG(seed, 0)), name: fmt.Sprint("job-", seed)}
		e.rows = e.fresh(30)
		for run := range 12 {
			what, text, good := e.change(tooLarge)
			args := []string{"--name", e.name, "--batch", fmt.Sprint(1 + e.rng.IntN(40))}
			if e.rng.IntN(2) == 0 {
				weirtest.WriteFile(t, file, text)
				args, text = append(args, "--file", file), ""
			}
			_, stderr, code := runPush(t, filepath.Join(dir, "weir.sock"), text, args...)
			skips := e.skips(good)
			again, refused := skips == 0 && run > 0, what == "refused"
			saidWhy := strings.Contains(stderr, "stored twice") == again &&
				strings.Contains(stderr, fmt.Sprintf("the first is record %d: ", len(good)+1)) == refused &&
				strings.Contains(stderr, "PayloadTooLarge") == refused
			if !saidWhy || (code != 0) != refused {
				t.Errorf("seed %d, run %d (%s): exit status %d: %s", seed, run, what, code, stderr)
			}
			for _, row := range good[skips:] {
				want[row]++
			}
			if skips < len(good) {
				e.stored, e.cut = good, what == "torn"
			}
			if e.rng.IntN(15) == 0 {
				p.Kill()
				p = weirtest.Start(t, dir, "--config", config)
			}
		}
	}
	weirtest.AwaitEmpty(t, dir)
	got, lost, miscounted := weirtest.Delivered(t, dir).Counts(), 0, 0
	for row, copies := range want {
		if got[row] == 0 {
			lost++
		} else if got[row] != copies {
			miscounted++
		}
	}
	t.Logf("%d rows: %d lost, %d with another number of copies; %d arrived", len(want), lost, miscounted, len(got))
	if lost+miscounted > 0 || len(got) != len(want) {
		t.Fail()
	}
}

func TestNamesAreListedAndForgotten(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	weirtest.Start(t, dir)
	push := func(name, want string) {
		t.Helper()
		_, stderr, code := runPush(t, filepath.Join(dir, "weir.sock"), "a\nb\n", "--name", name)
		if code != 0 || !strings.HasPrefix(stderr, want) {
			t.Errorf("exit status %d: %s; want %s", code, stderr, want)
		}
	}
	push("orders", "2 of 2")
	push("orders \x1b[2J", "2 of 2")
	out, err := weirtest.Run(t, dir, "name", "list")
	if strings.Count(out, "2 records of its input") != 2 || strings.Contains(out, "\x1b") {
		t.Errorf("list: %v: %q", err, out)
	}
	for _, args := range [][]string{{""}, {"order"}, {"orders", "--owner", "nobody"}} {
		if out, err := weirtest.Run(t, dir, append([]string{"name", "forget"}, args...)...); err == nil {
			t.Errorf("forget %q: %s", args, out)
		}
	}
	if out, err := weirtest.Run(t, dir, "name", "forget", "orders"); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	push("orders", "2 of 2")
	push("orders \x1b[2J", "2 records skipped")
}

func TestAVariableMakesPushKeepCarriageReturns(t *testing.T) {
	t.Setenv("WEIR_PUSH_RAW", "1")
	if out, stderr, _ := runPush(t, "unused", "a\r\n", "--hex"); !strings.Contains(out, "00000010  61 0d ") {
		t.Errorf("%s%s", out, stderr)
	}
}

func TestKeepGoingReportsARefusedRecordInEveryRun(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	t.Setenv("WEIR_SOCKET_MAX_PAYLOAD_BYTES", "64KiB")
	p := weirtest.Start(t, dir)
	large := strings.Repeat("x", 100_000)
	push := func(rows string, status int, want string, flags ...string) {
		t.Helper()
		input := strings.NewReplacer(" ", "\n", "LARGE", large).Replace(rows) + "\n"
		_, stderr, code := runPush(t, filepath.Join(dir, "weir.sock"), input, append(flags, "--name", "job")...)
		if code != status || !strings.Contains(stderr, want) {
			t.Errorf("%s: exit status %d: %s; want %q", rows, code, stderr, want)
		}
	}
	for rows, want := range map[string]string{"LARGE a b": "record 1", "c LARGE d": "record 2", "e f LARGE": "record 3"} {
		push(rows, 1, "2 of 3 records acked", "--keep-going")
		grown := rows + " " + rows[:1] + "+"
		for _, rerun := range []string{rows, grown, grown} {
			push(rerun, 1, want, "--keep-going")
		}
	}
	weirtest.AwaitEmpty(t, dir)
	want := map[string]int{"a": 1, "b": 1, "c": 1, "d": 1, "e": 1, "f": 1, "L+": 1, "c+": 1, "e+": 1}
	if got := weirtest.Delivered(t, dir).Counts(); !maps.Equal(got, want) {
		t.Errorf("delivered %v", got)
	}

	p.Kill()
	t.Setenv("WEIR_SOCKET_MAX_PAYLOAD_BYTES", "1MiB")
	weirtest.Start(t, dir)
	push("c LARGE d c+", 1, "weir lacks 1 of the first 4 records", "--keep-going")
	push("c LARGE d c+", 0, "4 of 4 records acked")
	push("c LARGE d c+", 0, "4 records skipped", "--keep-going")
}
