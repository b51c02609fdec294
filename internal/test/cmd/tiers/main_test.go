package main

import (
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const (
	top    = "../../../.."
	sample = "internal/test/cmd/tiers/testdata/sample"
)

func write(t *testing.T, dir, name, text string) string {
	t.Helper()
	file := filepath.Join(dir, name)
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

func tableWith(t *testing.T, cell string) string {
	const head = "## " + tableHeading + "\n\n| promise | tests |\n|---|---|\n"
	return write(t, t.TempDir(), "page.md", head+"| `it` holds | "+cell+" |\n")
}

func TestCIRunsWhatIsOwedAndNoticesWhatDidNotRun(t *testing.T) {
	t.Chdir(top)
	goTest := []string{"go", "test", "-json", "-short", "-vet=off", "-count=1"}
	o := options{results: t.TempDir(), packages: regexp.MustCompile(""), parallel: 1}
	o.table = tableWith(t, "`"+sample+"`: `TestQuick`, `TestFullAndPromised`, `TestInPart`; `a.sh`")
	tiers := func(args ...string) string {
		t.Helper()
		var out strings.Builder
		if err := execute(o, args, &out); err != nil {
			t.Fatalf("%v\n%s", err, &out)
		}
		return out.String()
	}

	quick, err := exec.Command("go", append(goTest[1:], "./"+sample)...).Output()
	if err != nil {
		t.Fatalf("%v\n%s", err, quick)
	}
	write(t, o.results, "quick.json", string(quick))
	if got := tiers("count"); !strings.HasSuffix(got, "\n2 passed, 0 failed, 5 skipped\n") {
		t.Errorf("make test ends with %q", got)
	}

	rest := tiers(append([]string{"run"}, goTest...)...)
	want := results{
		{sample, "TestExtended"}:                  passed,
		{sample, "TestFullAndPromised"}:           passed,
		{sample, "TestInPart"}:                    passed,
		{sample, "TestInPart/slow_(a|b)/c"}:       passed,
		{sample, "TestSkipped"}:                   skipped,
		{sample, "TestSubtestsSkipped"}:           skipped,
		{sample, "TestSubtestsSkipped/group"}:     skipped,
		{sample, "TestSubtestsSkipped/group/row"}: skipped,
	}
	if got := parseEvents(rest); !maps.Equal(got, want) {
		t.Errorf("the second step has %v, want %v", got, want)
	}
	write(t, o.results, "rest.json", rest)
	write(t, o.results, "scripts", "a.sh\n")
	tiers("check")

	for cell, complaint := range map[string]string{
		"`TestRenamed`":         "TestRenamed: did not run",
		"`TestInPart/renamed`":  "TestInPart/renamed: did not run",
		"`TestSkipped`":         "TestSkipped: skipped",
		"`TestSubtestsSkipped`": "TestSubtestsSkipped: skipped",
		"`other`: `TestQuick`":  "other TestQuick: did not run",
		"`b.sh`":                "b.sh: did not run",
	} {
		o.table = tableWith(t, "`"+sample+"`: `TestQuick`, "+cell)
		var out strings.Builder
		err := execute(o, []string{"check"}, &out)
		if err == nil || !strings.Contains(out.String(), complaint) {
			t.Errorf("with %s: got %v and %q, want %q", cell, err, &out, complaint)
		}
	}
}

func TestRunFailsIfTheCommandDoes(t *testing.T) {
	o := options{table: tableWith(t, "`a`: `TestA`"), packages: regexp.MustCompile(""), parallel: 1}
	if err := execute(o, []string{"run", "sh", "-c", "exit 1"}, io.Discard); err == nil {
		t.Error("no error")
	}
}

func TestAPassHidesNoTestThatNeverEnded(t *testing.T) {
	dir := t.TempDir()
	write(t, dir, "1.json", `{"Action":"run","Package":"a","Test":"TestA"}`)
	write(t, dir, "2.json", `{"Action":"pass","Package":"a","Test":"TestA"}`)
	known, err := readResults(dir)
	if got := known[test{"a", "TestA"}]; err != nil || got != failed {
		t.Errorf("got %v, %v", got, err)
	}
}

func TestAnUnclearRowIsRefused(t *testing.T) {
	for _, cell := range []string{"`TestWithoutAPackage`", "`a`: `TestA`, `testB`", "`a`, `b`: `TestA`", "by review"} {
		if tests, err := readTable(tableWith(t, cell)); err == nil {
			t.Errorf("%s is read as %v", cell, tests)
		}
	}
}

// This reports a renamed or moved test in make test, long before the last step of CI would.
func TestThePromisedTestsExist(t *testing.T) {
	t.Chdir(top)
	promised, err := readTable("internal/test/README.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range promised {
		if p.isScript() {
			if _, err := os.Stat(p.path); err != nil {
				t.Error(err)
			}
			continue
		}
		function, _, _ := strings.Cut(p.name, "/")
		declaresIt := func(file string) bool {
			text, err := os.ReadFile(file)
			return err == nil && strings.Contains(string(text), "\nfunc "+function+"(")
		}
		files, _ := filepath.Glob(p.path + "/*_test.go") // an invalid pattern matches nothing
		if !slices.ContainsFunc(files, declaresIt) {
			t.Errorf("the table of promises names %s, which does not exist", p)
		}
	}
}
