package manual

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

var unitSizes = map[string]float64{
	"ms": 1e-3, "s": 1, "second": 1, "m": 60, "min": 60, "minute": 60, "h": 3600, "hour": 3600,
	"d": 86400, "day": 86400, "B": 1, "byte": 1, "KiB": 1 << 10, "MiB": 1 << 20, "GiB": 1 << 30, "": 1,
}

// amount matches a number and its unit. code matches a name in backquotes.
const (
	amount = `\b(\d[\d,]*(?:\.\d+)?) ?(ms|s|second|min|minute|m|hour|h|day|d|byte|B|[KMG]iB|)s?\b`
	code   = "`([a-z_.]+)`"
)

func valueOf(number, unit string) float64 {
	n, _ := strconv.ParseFloat(strings.ReplaceAll(number, ",", ""), 64) // amount has matched
	return n * unitSizes[unit]
}

// defaults returns the numeric defaults in the generated references, under each ending of the key's name.
func defaults(t *testing.T) map[string][]float64 {
	all := map[string][]float64{}
	entry := regexp.MustCompile("(?m)^## (?:\\[+([a-z_.3]+)\\]|.)|`([a-z_]+) = \"?" + amount + "\"?`")
	for _, page := range []string{"reference/configuration.md", "weida/broker-configuration.md"} {
		text, err := os.ReadFile("../../../../docs/" + page)
		if err != nil {
			t.Fatal(err)
		}
		section := ""
		for _, m := range entry.FindAllStringSubmatch(string(text), -1) {
			if m[2] == "" {
				section = m[1] + "."
				continue
			}
			for name, more := section+m[2], true; more; _, name, more = strings.Cut(name, ".") {
				all[name] = append(all[name], valueOf(m[3], m[4]))
			}
		}
	}
	return all
}

// statements are the ways in which a page gives a setting's default: with the value right beside the
// name, or in one sentence with the word default.
var statements = []*regexp.Regexp{
	regexp.MustCompile(`(?P<value>` + amount + `) \(` + code + `\)`),
	regexp.MustCompile(code + `(?: \(|, )(?P<value>` + amount + `)[).,;]`),
	regexp.MustCompile(code + "[^`.|]*?(?P<value>" + amount + `) by default`),
	regexp.MustCompile(code + "(?:[^`.|]*|\\. With the) default(?: of| is|s to|,|) (?P<value>" + amount + `)`),
	regexp.MustCompile(`(?i:default)(?: of| is|,|) (?P<value>` + amount + ")[^`.|]*" + code),
}

// wrongDefaults returns the statements in text that no setting of that name agrees with, and how many
// statements there are.
func wrongDefaults(text string, known map[string][]float64) (wrong []string, n int) {
	text = strings.Join(strings.Fields(text), " ")
	for _, statement := range statements {
		at := statement.SubexpIndex("value")
		for _, m := range statement.FindAllStringSubmatch(text, -1) {
			key := regexp.MustCompile(code).FindStringSubmatch(m[0])[1]
			if values, ok := known[key]; ok {
				if n++; !slices.Contains(values, valueOf(m[at+1], m[at+2])) {
					wrong = append(wrong, fmt.Sprintf("%q, but the default is %v", m[0], values))
				}
			}
		}
	}
	return wrong, n
}

func TestPagesStateTheDefaultsOfTheCode(t *testing.T) {
	known, total := defaults(t), 0
	for _, planted := range []string{
		"backs off for up to 1 minute (`drain.backoff_max`)", "`drain.backoff_max` (60 s)", "`backoff_max`, 1 min.",
		"`wab.segment_bytes` is 64 MiB by default", "`drain.linger`. With the default of 100 ms",
		"the default of 1,024 for `drain.batch_records`",
	} {
		if wrong, _ := wrongDefaults(planted, known); len(wrong) == 0 {
			t.Errorf("the wrong statement %q passes", planted)
		}
	}
	for _, file := range append(testedDocs(t), "../../../../docs/reference/performance.md", "../../../../docs/weida/library.md") {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		wrong, n := wrongDefaults(string(text), known)
		for _, w := range wrong {
			t.Errorf("%s says %s", file, w)
		}
		total += n
	}
	if t.Logf("%d statements", total); total < 2 { // delivery.md has two
		t.Error("too few statements of a default were recognized")
	}
}
