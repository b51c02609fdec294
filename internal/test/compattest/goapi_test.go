package compattest

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/constant"
	"go/parser"
	"go/token"
	"go/types"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// promisedWhole are the packages of docs/reference/compatibility.md whose every exported name is promised.
const promisedWhole = "clients/go spool sinks wab/record weida weida/queue weida/weidaraft weida/zmq weida/web"

// promisedInPart has the other packages of that page, each with patterns for the names that the manual shows.
func promisedInPart() map[string]string {
	all := map[string]string{
		"wab": `Open Options Options\.Observer Position Log\.(Shards|Close) Shard\.(Append|Cursor|NewReader|Confirm) ` +
			`Ticket\.Wait Reader\.(Wait|Next|Position|Close)`,
		"drain":            `New Drain\.Run Options Options\.(Linger|OrderKey|SpillBusyKeys|Observer)`,
		"drain/deadletter": `Open Options Store\.Close`,
		"wab/vfs":          `OpenPrivate \w*Dir\.Close`,
		"sinks/sinktest":   `Run`,
		"weida/broker":     `RecordIDExtension`,
	}
	for name := range strings.FieldsSeq("clickhouse file http kafka mysql nats otlp pg s3 weida") {
		all["sinks/"+name+"sink"] = `New Options Options\.\w+ Sink\.(Deliver|Close)`
	}
	return all
}

func TestCompatibleGoAPI(t *testing.T) {
	b := compile(t, "")
	load := func(path string) *types.Package {
		pkg, err := b.importer.Import(module + path)
		if err != nil {
			t.Fatal(err)
		}
		return pkg
	}
	var whole []*types.Package
	for path := range strings.FieldsSeq(promisedWhole) {
		whole = append(whole, load(path))
	}
	recorded, _ := os.ReadFile("snapshots/go.txt") // Check reports the error
	facts := goFacts(whole, string(recorded))
	// The methods of options serve the daemon's configuration, and so does the field InURL.
	notShown := regexp.MustCompile(`\.Options\.(InURL:|\w+: (pointer )?method)|: comparable$`)
	for path, names := range promisedInPart() {
		shown := regexp.MustCompile("^" + path + `(\.(` + strings.ReplaceAll(names, " ", "|") + "))?: ")
		for fact, isWorthRecording := range goFacts([]*types.Package{load(path)}, string(recorded)) {
			if shown.MatchString(fact) && !notShown.MatchString(fact) {
				facts[fact] = isWorthRecording
			}
		}
	}
	Check(t, facts, "go")
}

// goAPI collects the facts about Go packages.
type goAPI struct {
	Facts
	names     map[*types.TypeName]string // of the types that have a public name
	described map[*types.TypeName]bool
}

// goFacts returns the facts about the packages. A type with several names appears under the one that
// the recorded snapshot uses, so that it can move to another package and leave an alias behind.
func goFacts(public []*types.Package, recorded string) Facts {
	g := goAPI{Facts{}, map[*types.TypeName]string{}, map[*types.TypeName]bool{}}
	var exported []types.Object
	for _, pkg := range public {
		g.Add(strings.TrimPrefix(pkg.Path(), module), "package %s", pkg.Name())
		for _, name := range pkg.Scope().Names() {
			if token.IsExported(name) {
				exported = append(exported, pkg.Scope().Lookup(name))
			}
		}
	}
	ranks := map[*types.TypeName]int{}
	for _, o := range exported {
		named, ok := types.Unalias(o.Type()).(*types.Named)
		if _, isType := o.(*types.TypeName); !ok || !isType || !isOurs(named) || named.TypeArgs() != nil {
			continue
		}
		rank := 1 // an alias
		if strings.Contains("\n"+recorded, "\n"+qualified(o)+": type") {
			rank = 3
		} else if o == named.Obj() {
			rank = 2
		}
		if own := qualified(named.Obj()); rank == 1 && !slices.Contains(exported, types.Object(named.Obj())) &&
			regexp.MustCompile(regexp.QuoteMeta(own)+`\b`).MatchString(recorded) {
			continue // it was recorded before it had a public name
		}
		if rank > ranks[named.Obj()] {
			ranks[named.Obj()], g.names[named.Obj()] = rank, qualified(o)
		}
	}
	for _, o := range exported {
		g.object(o)
	}
	return g.Facts
}

func isOurs(t *types.Named) bool {
	return t.Obj().Pkg() != nil && strings.HasPrefix(t.Obj().Pkg().Path(), module)
}

func qualified(o types.Object) string {
	if o.Pkg() == nil {
		return o.Name()
	}
	return strings.TrimPrefix(o.Pkg().Path(), module) + "." + o.Name()
}

func (g goAPI) object(o types.Object) {
	name, text := qualified(o), g.text(o.Type(), true)
	switch o := o.(type) {
	case *types.Const:
		if o.Name() == "Version" && o.Val().Kind() == constant.String { // changes with each release
			g.Add(name, "const %s", text)
		} else {
			g.Add(name, "const %s = %s", text, o.Val().ExactString())
		}
	case *types.Var:
		g.Add(name, "var %s", text)
	case *types.Func:
		g.Add(name, "%s", text)
	case *types.TypeName:
		if text != name {
			g.Add(name, "alias of %s", text)
		}
	}
}

// describe adds the facts about one of our named types.
func (g goAPI) describe(name string, t *types.Named) {
	kind := "struct"
	switch u := t.Underlying().(type) {
	case *types.Struct:
		g.fields(name, t, u, map[*types.Struct]bool{})
	case *types.Interface:
		kind = "interface"
		var methods []string
		for m := range u.Methods() {
			methods = append(methods, m.Name())
		}
		if !slices.ContainsFunc(methods, func(m string) bool { return !token.IsExported(m) }) {
			g.Add(name, "is implemented with %v", methods)
		}
		if !u.IsMethodSet() {
			kind = u.String()
		}
	default:
		kind = g.text(u, true)
	}
	g.Add(name, "type%s %s", g.parameters(t.TypeParams()), kind)
	if types.Comparable(t) && !types.IsInterface(t) {
		g.Add(name, "comparable")
	}
	ofValue := types.NewMethodSet(t)
	for m := range ofValue.Methods() {
		if m.Obj().Exported() {
			g.Add(name+"."+m.Obj().Name(), "method %s", g.text(m.Type(), true))
			g.Implies(name+"."+m.Obj().Name(), "pointer method %s", g.text(m.Type(), true))
		}
	}
	for m := range types.NewMethodSet(types.NewPointer(t)).Methods() {
		if m.Obj().Exported() && ofValue.Lookup(nil, m.Obj().Name()) == nil {
			g.Add(name+"."+m.Obj().Name(), "pointer method %s", g.text(m.Type(), true))
		}
	}
}

// fields adds the fields that t has through s, which is its own struct or an embedded one.
func (g goAPI) fields(name string, t *types.Named, s *types.Struct, seen map[*types.Struct]bool) {
	seen[s] = true
	for field := range s.Fields() {
		if found, _, _ := types.LookupFieldOrMethod(t, true, nil, field.Name()); found == field && field.Exported() {
			name, text := name+"."+field.Name(), g.text(field.Type(), true)
			if s == t.Underlying() { // only such a field can stand in a literal
				g.Add(name, "field %s", text)
				g.Implies(name, "promoted field %s", text)
			} else {
				g.Add(name, "promoted field %s", text)
			}
		}
		inner := field.Type().Underlying()
		if pointer, ok := inner.(*types.Pointer); ok {
			inner = pointer.Elem().Underlying()
		}
		if inner, ok := inner.(*types.Struct); ok && field.Embedded() && !seen[inner] {
			g.fields(name, t, inner, seen)
		}
	}
}

// text spells a type without aliases and without the names of parameters. If a user can obtain
// values of it, text also describes our named types in it, even those that are not exported.
func (g goAPI) text(t types.Type, obtainable bool) string {
	of := func(t types.Type) string { return g.text(t, obtainable) }
	var parts []string
	switch t := types.Unalias(t).(type) {
	case *types.Named:
		name := cmp.Or(g.names[t.Obj()], qualified(t.Obj()))
		if obtainable && isOurs(t) && !g.described[t.Obj()] {
			g.described[t.Obj()] = true
			g.describe(name, t.Origin())
		}
		for argument := range t.TypeArgs().Types() {
			name += "[" + of(argument) + "]"
		}
		return name
	case *types.Basic:
		return types.Typ[t.Kind()].Name() // byte is uint8
	case *types.TypeParam:
		return fmt.Sprint("T", t.Index())
	case *types.Pointer:
		return "*" + of(t.Elem())
	case *types.Slice:
		return "[]" + of(t.Elem())
	case *types.Array:
		return fmt.Sprintf("[%d]%s", t.Len(), of(t.Elem()))
	case *types.Map:
		return "map[" + of(t.Key()) + "]" + of(t.Elem())
	case *types.Chan:
		return [...]string{types.SendRecv: "chan ", types.SendOnly: "chan<- ", types.RecvOnly: "<-chan "}[t.Dir()] +
			of(t.Elem())
	case *types.Signature:
		return g.signature(t, obtainable)
	case *types.Struct:
		for field := range t.Fields() {
			parts = append(parts, field.Name()+" "+of(field.Type()))
		}
		return "struct{" + strings.Join(parts, "; ") + "}"
	case *types.Interface:
		if !t.IsMethodSet() {
			return t.String()
		}
		for m := range t.Methods() {
			parts = append(parts, m.Name()+" "+of(m.Type()))
		}
		return "interface{" + strings.Join(parts, "; ") + "}"
	}
	return t.String()
}

func (g goAPI) signature(s *types.Signature, obtainable bool) string {
	var in, out []string
	for v := range s.Params().Variables() {
		in = append(in, g.text(v.Type(), false))
	}
	if s.Variadic() {
		in[len(in)-1] = "..." + strings.TrimPrefix(in[len(in)-1], "[]")
	}
	for v := range s.Results().Variables() {
		out = append(out, g.text(v.Type(), obtainable))
	}
	text := "func" + g.parameters(s.TypeParams()) + "(" + strings.Join(in, ", ") + ")"
	if out == nil {
		return text
	}
	return text + " (" + strings.Join(out, ", ") + ")"
}

func (g goAPI) parameters(list *types.TypeParamList) (text string) {
	for p := range list.TypeParams() {
		text += "[" + g.text(p, false) + " " + g.text(p.Constraint(), false) + "]"
	}
	return text
}

func TestGoBreaksAreFound(t *testing.T) {
	facts := func(source, recorded string) Facts {
		files := token.NewFileSet()
		file, err := parser.ParseFile(files, "p.go", "package p; "+source, 0)
		if err != nil {
			t.Fatal(err)
		}
		pkg, err := new(types.Config).Check(module+"p", files, []*ast.File{file}, nil)
		if err != nil {
			t.Fatal(err)
		}
		return goFacts([]*types.Package{pkg}, recorded)
	}
	for _, tc := range []struct{ before, after, broken string }{
		{"func F(a int, b []byte) {}", "func F(c int, d []uint8) {}; func G() {}", ""},
		{"func F() {}", "func G() {}", "p.F"},
		{"func F(...int) {}", "func F([]int) {}", "p.F"},
		{"func F(int) {}", "func F[T any](T) {}", "p.F"},
		{"const C = 1", "const C = 2", "p.C"},
		{"const C = 1", "const C int = 1", "p.C"},
		{"var V chan int", "var V <-chan int", "p.V"},
		{"type T struct{ A int }", "type T struct{ A, B int; c bool }", ""},
		{"type T struct{ A int }", "type T struct{ A int64 }", "p.T.A"},
		{"type T struct{ A int }", "type T struct{ A int; b []int }", "p.T"},
		{"type T struct{ A int }", "type T struct{ u }; type u struct{ A int }", "p.T.A"},
		{"type T struct{ u }; type u struct{ A int }", "type T struct{ A int }", ""},
		{"type T int; func (*T) M() {}", "type T int; func (T) M() {}", ""},
		{"type T int; func (T) M() {}", "type T int; func (*T) M() {}", "p.T.M"},
		{"type I interface{ M() }", "type I interface{ M(); N() }", "p.I"},
		{"type I interface{ M(); m() }", "type I interface{ M(); N(); m() }", ""},
		{"type T struct{ A int }; func F(T) {}", "type T = U; type U struct{ A int }; func F(U) {}", ""},
		{"type T struct{ A int }; func F(T) {}", "type T U; type U struct{ A int }; func F(U) {}", "p.F"},
		{"type T = u; type u struct{ A int }", "type T = v; type v struct{ B int }", "p.T.A"},
		{"type u int; func F(u) {}", "type u int; type T = u; func F(T) {}", ""},
		{"type A = T; type T int", "type A T; type T int", "p.A"},
		{"func F() u { return u{} }; type u struct{ A int }", "func F() u { return u{} }; type u struct{}", "p.u.A"},
	} {
		before := facts(tc.before, "")
		maps.DeleteFunc(before, func(_ string, worth bool) bool { return !worth })
		recorded := slices.Sorted(maps.Keys(before))
		after := facts(tc.after, strings.Join(recorded, "\n"))
		messages := after.broken(recorded)
		if name, _, _ := strings.Cut(strings.Join(messages, "\n"), " "); name != tc.broken || len(messages) > 1 {
			t.Errorf("from %s to %s: got %q, want a break of %q", tc.before, tc.after, messages, tc.broken)
		}
	}
}
