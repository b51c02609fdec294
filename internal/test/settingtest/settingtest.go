// Package settingtest checks a program's declared settings.
package settingtest

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weir-agent/weir/internal/setting"
)

// values holds a value of each type, in TOML syntax.
var values = []string{`true`, `"7s"`, `7`, `"7MiB"`, `["7"]`, `{ seven = "7" }`}

// shapes returns the ways to write key = value that TOML has. The first is the usual one, if list says
// rightly whether the key's first part is an array of tables.
func shapes(key, value string, list bool) []string {
	parts := strings.Split(strings.ReplaceAll(key, "[0]", ""), ".")
	var all []string
	for i := len(parts) - 1; i >= 0; i-- {
		table, rest := strings.Join(parts[:i], "."), strings.Join(parts[i:], ".")+" = "+value
		if i == 0 {
			all = append(all, rest)
			break
		}
		headers := []string{"[" + table + "]\n", "[[" + table + "]]\n"}
		if list {
			slices.Reverse(headers)
		}
		all = append(all, headers[0]+rest, headers[1]+rest, table+" = { "+rest+" }", table+" = [{ "+rest+" }]",
			"[["+table+"]]\n"+rest+"\n[["+table+"]]", "[["+parts[0]+"]]\n["+table+"]\n"+rest,
			"["+table+".named]\n"+rest, "["+strings.ToUpper(table)+"]\n"+rest)
	}
	whole := strings.Join(parts, ".")
	return append(all, `"`+whole+`" = `+value, "["+whole+"]\nvalue = "+value, "[["+whole+"]]\nvalue = "+value)
}

// TakesEffectOrIsRefused sets every key of a configuration in every shape. Each file must be refused, get a
// warning, or give the key a new value in a configuration that uses it. flags complete each file. The
// keys are those of example, a valid file with one of each array of tables. uses reports whether a valid
// configuration uses a key.
func TakesEffectOrIsRefused[C setting.Config](t *testing.T, empty func() C, example string, flags map[string]string,
	uses func(c C, key string) bool,
) {
	file := filepath.Join(t.TempDir(), "test.toml")
	load := func(text string) (C, *setting.Loader) {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		c := empty()
		return c, setting.Load(c, setting.Source{File: file, Flags: flags})
	}
	_, base := load(example)
	if err := base.Err(); err != nil {
		t.Fatalf("the example is refused, so every other file would be: %v", err)
	}
	tried, accepted := 0, 0
	for _, def := range base.Values() {
		key, list := strings.ReplaceAll(def.Key, "[0]", ""), strings.Contains(def.Key, "[0]")
		changed := func(l *setting.Loader) bool {
			return slices.ContainsFunc(l.Values(), func(v setting.Value) bool {
				return strings.ReplaceAll(v.Key, "[0]", "") == key && v.Value != def.Value &&
					strings.HasPrefix(v.Origin, file)
			})
		}
		if strings.HasPrefix(def.Origin, "--") {
			continue
		}
		i := slices.IndexFunc(values, func(value string) bool {
			_, l := load(shapes(def.Key, value, list)[0])
			return changed(l)
		})
		if i < 0 { // it is refused before it has a value
			i = slices.Index(values, `"7s"`)
		}
		for _, text := range shapes(def.Key, values[i], list) {
			c, l := load(text)
			if tried++; l.Err() != nil || len(l.Warnings()) > 0 {
				continue
			}
			if accepted++; !changed(l) || !uses(c, key) {
				t.Errorf("accepted and ignored:\n%s", text)
			}
		}
	}
	t.Logf("%d keys in %d files, of which %d were accepted", len(base.Values()), tried, accepted)
}
