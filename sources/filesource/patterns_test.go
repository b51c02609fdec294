package filesource

import (
	"os"
	"path/filepath"
	"testing"
)

func TestPatternsOfEveryReleaseMatch(t *testing.T) {
	for _, c := range []struct {
		pattern string
		plain   bool
		want    string
	}{
		{"{id}/*.log", false, "id/a.log,{id}/a.log"},
		{`\{id\}/*.log`, false, "{id}/a.log"},
		{"{id}/*.log", true, "{id}/a.log"},
		{"{open.log", false, "{open.log"},
		{"id/**/*.log", false, "id/a.log,id/b/a.log"},
		{"id/**/*.log", true, "id/b/a.log"},
	} {
		r := newRig(t, Options{})
		for _, name := range []string{"{id}/a.log", "id/a.log", "id/b/a.log", "{open.log"} {
			r.must(os.MkdirAll(filepath.Dir(filepath.Join(r.dir, name)), 0o700))
			r.write(name, name+"\n")
		}
		o := Options{Paths: []string{c.pattern}, PlainPatterns: c.plain}
		r.wantRecords(c.want, o)
		r.wantRecords("", o)
	}
}
