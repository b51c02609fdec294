package layers

import (
	"go/ast"
	"go/parser"
	"go/token"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// strictWarnings has the first words of each warning that fails config check --strict. Add one only if it needs a
// setting or a value that no release accepts. Any other would stop a deployment that has passed the check so far.
var strictWarnings = []string{
	// weir
	"with never_overtake, which allows one batch",
	"without listener.tls.listen",
	"without handoff.url",
	"has no effect on sink",
	"lets a crash resend new records",
	"keeps the order only within a shard",
	"is json, so every line becomes a dead letter",
	"is %s, and each batch is an object in S3",
	"because source.type is",
	"because sink.type is",
	"is not set, so it defaults to",
	// weida
	"in a cluster: use cluster.max_store",
	"in a cluster: remove it",
	"is a wildcard",
	"its full path is too long for a socket",
	"without cluster.name",
	"has no effect on a queue in memory",
	// These go on with a name or a reason.
	"without ",
	"has no effect ",
	"contains ${",
}

func TestNewAdviceIsAHint(t *testing.T) {
	unseen := slices.Clone(strictWarnings)
	positions := token.NewFileSet()
	for _, name := range filesWithSettings(t) {
		file, err := parser.ParseFile(positions, name, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		for node := range ast.Preorder(file) {
			call, isCall := node.(*ast.CallExpr)
			if !isCall || !isStrictWarning(call) {
				continue
			}
			text := firstString(call.Args[2]) // a call without one could pass on any number of warnings
			i := slices.IndexFunc(unseen, func(start string) bool { return strings.HasPrefix(text, start) })
			if i < 0 {
				t.Errorf(`%v: the warning %q fails config check --strict: make it a hint (CONTRIBUTING.md, "Releases")`,
					positions.Position(call.Pos()), text)
				continue
			}
			unseen = slices.Delete(unseen, i, i+1)
		}
	}
	if len(unseen) > 0 {
		t.Errorf("no warning begins with %q: remove it from the list", unseen)
	}
}

// filesWithSettings returns the files of package setting, and of the packages that import it.
func filesWithSettings(t *testing.T) (all []string) {
	const format = `{{.ImportPath}} {{join .Imports " "}}|{{.Dir}}|{{join .GoFiles " "}}`
	out, err := exec.Command("go", "list", "-tags=cluster", "-f", format, module+"/...").Output()
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(out)) {
		fields := strings.Split(line, "|")
		if !slices.Contains(strings.Fields(fields[0]), module+"/internal/setting") {
			continue
		}
		for name := range strings.FieldsSeq(fields[2]) {
			all = append(all, fields[1]+"/"+name)
		}
	}
	return all
}

// isStrictWarning recognizes the methods of setting.Loader that warn.
func isStrictWarning(call *ast.CallExpr) bool {
	method, isMethod := call.Fun.(*ast.SelectorExpr)
	if !isMethod || len(call.Args) != 3 {
		return false
	}
	switch method.Sel.Name {
	case "Unused", "UnusedKey":
		return !isNamed(call.Args[2], "why") // Unused passes its text on
	case "Warn":
		isLogMessage := strings.Contains(firstString(call.Args[0]), " ")
		return !isLogMessage && !isNamed(method.X, "filesystem")
	}
	return false
}

func isNamed(e ast.Expr, name string) bool {
	ident, isIdent := e.(*ast.Ident)
	return isIdent && ident.Name == name
}

// firstString returns the first string literal in an expression, or "".
func firstString(e ast.Expr) string {
	for node := range ast.Preorder(e) {
		if literal, isLiteral := node.(*ast.BasicLit); isLiteral && literal.Kind == token.STRING {
			text, _ := strconv.Unquote(literal.Value) // the parser has checked it
			return text
		}
	}
	return ""
}
