package weida_test

import (
	"cmp"
	"flag"
	"fmt"
	"go/ast"
	"go/doc"
	"go/doc/comment"
	"go/parser"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/weir-agent/weir/internal/test/testtier"
)

var updateNames = flag.Bool("update-names", false, "rewrite the lists of fields and methods in the comments of aliases")

// declaration finds a type in a subpackage, following aliases.
func declaration(t *testing.T, pkg, name string) *doc.Type {
	paths, _ := filepath.Glob(pkg + "/*.go")
	if len(paths) == 0 {
		paths, _ = filepath.Glob("*/" + pkg + "/*.go") // in internal or transport
	}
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
	spec := of.Decl.Specs[0].(*ast.TypeSpec)
	target := spec.Type
	if generic, ok := target.(*ast.IndexExpr); ok {
		target = generic.X
	}
	if other, ok := target.(*ast.SelectorExpr); ok && spec.Assign.IsValid() {
		return declaration(t, other.X.(*ast.Ident).Name, other.Sel.Name)
	}
	return of
}

// members returns a comment that describes the exported fields and methods of a type in a subpackage.
func members(t *testing.T, pkg, name string) string {
	of := declaration(t, pkg, name)
	var items []string
	add := func(text string) { items = append(items, "  - "+strings.Join(strings.Fields(text), " ")+"\n") }
	list := &ast.FieldList{}
	switch typ := of.Decl.Specs[0].(*ast.TypeSpec).Type.(type) {
	case *ast.StructType:
		list = typ.Fields
	case *ast.InterfaceType:
		list = typ.Methods
	}
	for _, field := range list.List {
		if text := field.Doc.Text(); text != "" {
			add(text)
		}
		for _, n := range field.Names {
			if len(items) == 0 || !regexp.MustCompile(`\b`+n.Name+`\b`).MatchString(items[len(items)-1]) {
				add(strings.TrimSuffix(n.Name+" ("+types.ExprString(field.Type)+"): "+field.Comment.Text(), ": "))
			}
		}
	}
	for _, m := range of.Methods {
		if !slices.Contains([]string{"Error", "GoString", "Is", "LogValue", "String", "Unwrap"}, m.Name) {
			add(cmp.Or(m.Doc, m.Name))
		}
	}
	if len(items) == 0 {
		return ""
	}
	text := fmt.Sprintf("[%s.%s] declares its members:\n%s", pkg, name, strings.Join(items, ""))
	printer := comment.Printer{TextPrefix: "\t// ", TextWidth: 100}
	return "\t//\n" + string(printer.Text(new(comment.Parser).Parse(text)))
}

// The documentation of an alias does not show its fields and methods, so its comment has to.
func TestAliasesListTheirMembers(t *testing.T) {
	testtier.Extended(t)
	group := regexp.MustCompile(`(?s)\ntype \(\n.*?\n\)\n`)
	alias := regexp.MustCompile(`(?m)(?:^\t//\n\t// \[.*\n(?:\t// .*\n)*)?(^\t\w+(?:\[.*\])? = (\w+)\.(\w+).*\n)`)
	for _, file := range []string{"names.go", "errors.go"} {
		have, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		want := group.ReplaceAllStringFunc(string(have), func(block string) string {
			return alias.ReplaceAllStringFunc(block, func(text string) string {
				m := alias.FindStringSubmatch(text)
				return members(t, m[2], m[3]) + m[1]
			})
		})
		if *updateNames {
			err = os.WriteFile(file, []byte(want), 0o644)
		}
		if err != nil || !*updateNames && want != string(have) || !strings.Contains(want, "] declares its members") {
			t.Errorf("%s is out of date: run make docs (%v)", file, err)
		}
	}
}
