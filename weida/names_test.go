package weida_test

import (
	"flag"
	"fmt"
	"go/ast"
	"go/doc"
	"go/doc/comment"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var updateNames = flag.Bool("update-names", false, "rewrite the lists of fields and methods in names.go")

// members returns a paragraph that lists the exported fields and methods of a type in a subpackage.
func members(t *testing.T, pkg, name string) (text string) {
	paths, _ := filepath.Glob(pkg + "/*.go")
	fset := token.NewFileSet()
	var files []*ast.File
	for _, path := range paths {
		file, err := parser.ParseFile(fset, path, nil, parser.ParseComments)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, file)
	}
	p, err := doc.NewFromFiles(fset, files, pkg)
	if err != nil {
		t.Fatal(err)
	}
	of := p.Types[slices.IndexFunc(p.Types, func(d *doc.Type) bool { return d.Name == name })]
	var fields, methods []string
	named := func(list *ast.FieldList) (names []string) {
		for _, field := range list.List {
			for _, n := range field.Names {
				names = append(names, n.Name)
			}
		}
		return names
	}
	switch typ := of.Decl.Specs[0].(*ast.TypeSpec).Type.(type) {
	case *ast.StructType:
		fields = named(typ.Fields)
	case *ast.InterfaceType:
		methods = named(typ.Methods)
	}
	for _, m := range of.Methods {
		methods = append(methods, m.Name)
	}
	var parts []string
	for i, names := range [][]string{fields, methods} {
		if len(names) > 0 {
			parts = append(parts, "the "+[]string{"fields", "methods"}[i]+" "+strings.Join(names, ", "))
		}
	}
	if len(parts) == 0 {
		return ""
	}
	text = fmt.Sprintf("[%s.%s] describes %s.", pkg, name, strings.Join(parts, "; and "))
	printer := comment.Printer{TextPrefix: "\t// ", TextWidth: 100}
	return "\t//\n" + string(printer.Text(new(comment.Parser).Parse(text)))
}

// The documentation of an alias does not show its fields and methods, so its comment has to.
func TestAliasesListTheirMembers(t *testing.T) {
	have, err := os.ReadFile("names.go")
	if err != nil {
		t.Fatal(err)
	}
	alias := regexp.MustCompile(`(?m)(?:^\t//\n\t// \[.*\n(?:\t// .*\n)*)?(^\t\w+(?:\[.*\])? = (\w+)\.(\w+).*\n)`)
	want := regexp.MustCompile(`(?s)\ntype \(\n.*?\n\)\n`).ReplaceAllStringFunc(string(have), func(block string) string {
		return alias.ReplaceAllStringFunc(block, func(text string) string {
			m := alias.FindStringSubmatch(text)
			return members(t, m[2], m[3]) + m[1]
		})
	})
	if *updateNames {
		err = os.WriteFile("names.go", []byte(want), 0o644)
	}
	if err != nil || !*updateNames && want != string(have) || !strings.Contains(want, "[session.Options] describes") {
		t.Errorf("names.go is out of date: run make docs (%v)", err)
	}
}
