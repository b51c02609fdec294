package setting

import (
	"fmt"
	"strings"
	"testing"
)

// lines returns "path:line" for each node.
func (n *node) lines(path string) (all []string) {
	for _, c := range n.children {
		all = append(all, fmt.Sprintf("%s%s:%d", path, c.name, c.line))
		all = append(all, c.lines(path+c.name+".")...)
		for i, e := range c.elements {
			all = append(all, fmt.Sprintf("%s%s[%d]:%d", path, c.name, i, e.line))
			all = append(all, e.lines(fmt.Sprintf("%s%s[%d].", path, c.name, i))...)
		}
	}
	return all
}

// Every key gets the right line number, whichever TOML syntax the file uses.
func TestLinesOfKeys(t *testing.T) {
	for name, tc := range map[string]struct{ text, want string }{
		"keys and tables": {"a = 1\n\n[b] # c = 2\nc = 3\n[b.d]\ne = 4\n", "a:1 b:3 b.c:4 b.d:5 b.d.e:6"},
		"text of several lines that looks like a table": {
			"a = \"\"\"\n[b]\nc = 1\n\"\"\"\nd = '''\n\ne = 2'''\nf = 3\n", "a:1 d:5 f:8",
		},
		"list of several lines":        {"a = [\n 1,\n # b = 2\n]\nb = 3\n", "a:1 b:5"},
		"dotted keys":                  {"\na.b.c = 1\na.d = 2\n", "a:2 a.b:2 a.b.c:2 a.d:3"},
		"quoted keys":                  {"\"a.b\" = 1\n['c d']\n\"e\" = 2\n", `"a.b":1 "c d":2 "c d".e:3`},
		"inline table":                 {"\na = { b = 1, c = 2 }\n", "a:2 a.b:2 a.c:2"},
		"a table without a header":     {"\n[a.b]\nc = 1\n", "a:2 a.b:2 a.b.c:3"},
		"a table after its own tables": {"[a.b]\nc = 1\n[a]\nd = 1\n", "a:3 a.b:1 a.b.c:2 a.d:4"},
		"tables of one name": {
			"[[q]]\na = 1\n[[q]]\n\na = 2\nb = 3\n[l]\nx = 1\n[[q]]\n[q.t]\na = 4\n",
			"l:7 l.x:8 q:9 q[0]:1 q[0].a:2 q[1]:3 q[1].a:5 q[1].b:6 q[2]:9 q[2].t:10 q[2].t.a:11",
		},
		"tables of two names": {
			"[[q]]\na = 1\n[[r]]\na = 2\n[[q]]\na = 3\n[[r]]\na = 4\n",
			"q:5 q[0]:1 q[0].a:2 q[1]:5 q[1].a:6 r:7 r[0]:3 r[0].a:4 r[1]:7 r[1].a:8",
		},
		"carriage returns": {"a = 1\r\n[b]\r\nc = 1\r\n", "a:1 b:2 b.c:3"},
	} {
		t.Run(name, func(t *testing.T) {
			n, err := parse(tc.text)
			if err != nil {
				t.Fatal(err)
			}
			if got := strings.Join(n.lines(""), " "); got != tc.want {
				t.Errorf("got  %s\nwant %s", got, tc.want)
			}
		})
	}
}
