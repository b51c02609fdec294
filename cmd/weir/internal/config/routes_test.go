package config

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/weir-agent/weir/cmd/weir/internal/intake"
	"github.com/weir-agent/weir/internal/setting"
	"github.com/weir-agent/weir/wab/record"
)

// A request has a route exactly if a sink selects it, and goes to exactly those sinks. After any change
// of paths, no sink that does not select it gains its route.
func TestRequestsFollowTheirPaths(t *testing.T) {
	prefixes := rapid.SliceOfN(rapid.SampledFrom([]string{"/", "/a", "/a/", "/a/b", "/a/b/c", "/ab", "/z"}), 0, 2)
	draw := func(t *rapid.T) *Config {
		c := &Config{Sources: []Source{{Name: "in", Type: intake.HTTP}}}
		for _, paths := range rapid.SliceOfN(prefixes, 1, 3).Draw(t, "sinks") {
			c.Sinks = append(c.Sinks, Sink{Paths: paths})
		}
		return c
	}
	rapid.Check(t, func(t *rapid.T) {
		before, after := draw(t), draw(t)
		for _, path := range []string{"/", "/a", "/a/x", "/a/b", "/a/bc", "/a/b/c/d", "/ab", "/y"} {
			selects := func(s *Sink) bool {
				return len(s.Paths) == 0 || slices.ContainsFunc(s.Paths, func(p string) bool {
					return strings.HasPrefix(path+"/", strings.TrimSuffix(p, "/")+"/")
				})
			}
			routes := slices.DeleteFunc(before.RoutesOf(&before.Sources[0]), func(r Route) bool { return !r.Has(path) })
			if len(routes) > 1 || len(routes) == 1 != slices.ContainsFunc(before.AllSinks(), selects) {
				t.Fatalf("%s has the routes %+v", path, routes)
			} else if len(routes) == 0 {
				continue
			}
			gets := func(c *Config) func(*Sink) bool {
				return func(s *Sink) bool {
					selected, _ := c.SourcesFor(s, Numbers{0: {Source: Socket}, 5: routes[0]})
					return selected.Has(record.Source(5))
				}
			}
			if slices.ContainsFunc(before.AllSinks(), func(s *Sink) bool { return gets(before)(s) != selects(s) }) ||
				slices.ContainsFunc(after.AllSinks(), func(s *Sink) bool { return !selects(s) && gets(after)(s) }) {
				t.Fatalf("%s of the route %+v goes to the wrong sinks", path, routes[0])
			}
		}
	})
}

func TestASinkSelectsAllOfAFormerRouteOrKeepsItOnlyIfItHadIt(t *testing.T) {
	for name, c := range map[string]struct {
		former         Route
		sink           Sink
		selects, keeps bool
	}{
		"a removed source":        {former: Route{Source: "gone"}, sink: Sink{Source: []string{Socket}}, keeps: true},
		"a sink for everything":   {former: Route{Source: "gone"}, selects: true},
		"a sink for some paths":   {former: Route{Source: "gone"}, sink: Sink{Paths: []string{"/a"}}, keeps: true},
		"a renamed path":          {former: Route{Source: "in", Path: "/b"}, sink: Sink{Paths: []string{"/a"}}, keeps: true},
		"a part of the route":     {former: Route{Source: "in", Path: "/a"}, sink: Sink{Paths: []string{"/a/b"}}, keeps: true},
		"a wider path":            {former: Route{Source: "in", Path: "/a/b"}, sink: Sink{Paths: []string{"/a"}}, selects: true},
		"a source that it leaves": {former: Route{Source: "in", Path: "/b"}, sink: Sink{Source: []string{Socket}}},
	} {
		cfg := &Config{Sources: []Source{{Name: "in", Type: intake.HTTP}}, Sinks: []Sink{c.sink, {Paths: []string{"/z"}}}}
		selects, keeps := cfg.SourcesFor(&cfg.Sinks[0], Numbers{0: {Source: Socket}, 5: c.former})
		if selects.Has(5) != c.selects || keeps.Has(5) != c.keeps {
			t.Errorf("%s: the sink selects it: %t, and keeps it: %t", name, selects.Has(5), keeps.Has(5))
		}
	}
}

func TestSourcesAndPathsAreChecked(t *testing.T) {
	const otlp = "[source.otlp]\nlisten = [\"/s\"]\n"
	const sink = "[[sink]]\ntype = \"otlp\"\n%s\n[sink.otlp]\nurl = \"http://127.0.0.1:1\"\n"
	lines := func(name string) string {
		return "[[source]]\nname = \"" + name + "\"\ntype = \"http\"\n[source.http]\nlisten = \"/s\"\nformat = \"lines\"\n"
	}
	many := ""
	for i := range 255 {
		many += lines(fmt.Sprint("s", i))
	}
	files := func(name, path, more string) string {
		return fmt.Sprintf("[[source]]\nname = %q\ntype = \"file\"\n[source.file]\npaths = [%q]\n%s\n",
			name, path, more)
	}
	for text, want := range map[string]string{
		otlp + fmt.Sprintf(sink, `paths = ["/v1/logs"]`):           "",
		otlp + fmt.Sprintf(sink, `paths = ["/v1", "/v1/log"]`):     `:5: sink.paths: "/v1/log" has no effect`,
		otlp + fmt.Sprintf(sink, `paths = ["/v1/*"]`):              "is not a plain path",
		otlp + fmt.Sprintf(sink, `source = ["socket"]`):            `no sink receives records from source "otlp"`,
		lines("a") + fmt.Sprintf(sink, `source = ["socket", "b"]`): `"b" is not one of socket, http, file, a`,
		otlp:                          "",
		"[sink]\npaths = [\"/a\"]":    "has no effect",
		lines("a") + lines("b"):       "",
		lines("a") + lines("a"):       `:8: source.name: "a" is already used`,
		lines("socket"):               "is already used",
		lines("a") + otlp:             `warning:8: source.otlp.listen: has no effect because source.type is "http"`,
		"[[source]]\ntype = \"http\"": "source.http.listen: is required",
		"[[source]]\nname = \"a\"":    "source.type",
		"[source]\ntype = \"http\"":   "requires [[source]]",
		many:                          "",
		many + lines("more"):          "257 routes",

		files("a", "/l/a.log", "") + files("b", "/l/*", ""):                  "",
		files("a", "/l/*", `exclude = ["b.*"]`) + files("b", "/l/b.log", ""): "",
		files("a", "/l/*", `exclude = ["b.*"]`) + files("b", "/l/*", ""):     "",
		files("a", "/l/*", "") + files("b", "/l/b.log", ""):                  `:11: source.file.paths: "/l/b.log" has no effect`,
		files("a", "/l//*", "") + files("b", "/l/*", ""):                     "put this source before a",
	} {
		file := filepath.Join(t.TempDir(), "weir.toml")
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		got := report(setting.Source{File: file})
		wrongSeverity := strings.HasPrefix(got, "warning") != strings.HasPrefix(want, "warning")
		if (got == "") != (want == "") || !strings.Contains(got, want) || wrongSeverity {
			t.Errorf("%s\ngot %q, want %q", text, got, want)
		}
	}
}
