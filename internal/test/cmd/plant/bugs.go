package main

import (
	"fmt"
	"go/ast"
	"go/build"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
)

var (
	// riskyCall matches the functions that sync, ack, confirm, delete or move a position.
	riskyCall = regexp.MustCompile(`^(await|Wait)?(?i:sync|flush|save|seal|store|checkpoint|writeAt|writeFile|` +
		`writeGroup|writeMarks|appendAck|appendNack|appendFrom|nack|confirm|settle|requeued?|remove|truncate|` +
		`rename|move|expire)([A-Z]|$)`)
	// positionField matches the fields that say how far data is safe.
	positionField = regexp.MustCompile(`^(?i:synced|confirmed|committed|saved|settled|cursor|position)`)
)

// A bug is a source file with one change.
type bug struct {
	name   string // file, function and change
	file   string
	line   int
	source string
	suites []string
}

// findBugs returns every bug that can be planted in the risky calls of all targets, and in the decisions of
// those in the second list.
func findBugs(risky, decisions []target) ([]bug, error) {
	targets := slices.Concat(risky, decisions)
	fset := token.NewFileSet()
	imports, err := newImporter(fset, targets)
	if err != nil {
		return nil, err
	}
	var bugs []bug
	for _, t := range targets {
		files, info, err := typeCheck(fset, imports, t.dir())
		if err != nil {
			return nil, err
		}
		for _, file := range files {
			lines := fset.File(file.Pos())
			if !strings.HasPrefix(lines.Name(), t.path) {
				continue
			}
			source, err := os.ReadFile(lines.Name())
			if err != nil {
				return nil, err
			}
			f := finder{info: info, file: lines, source: string(source), suites: t.suites, names: map[string]int{}}
			f.decides = slices.ContainsFunc(decisions, func(d target) bool { return d.path == t.path })
			ast.PreorderStack(file, nil, f.visit)
			bugs = append(bugs, f.bugs...)
		}
	}
	return bugs, nil
}

// newImporter reads the targets' dependencies from the build cache.
func newImporter(fset *token.FileSet, targets []target) (types.Importer, error) {
	args := []string{"list", "-export", "-deps", "-f", "{{.ImportPath}} {{.Export}}"}
	for _, t := range targets {
		args = append(args, "./"+t.dir())
	}
	out, err := goCommand(args...)
	if err != nil {
		return nil, err
	}
	exports := map[string]string{}
	for line := range strings.SplitSeq(out, "\n") {
		pkg, export, _ := strings.Cut(line, " ")
		exports[pkg] = export
	}
	open := func(pkg string) (io.ReadCloser, error) { return os.Open(exports[pkg]) }
	return importer.ForCompiler(fset, "gc", open), nil
}

func typeCheck(fset *token.FileSet, imports types.Importer, dir string) ([]*ast.File, *types.Info, error) {
	pkg, err := build.ImportDir(dir, 0)
	if err != nil {
		return nil, nil, err
	}
	var files []*ast.File
	for _, name := range pkg.GoFiles {
		file, err := parser.ParseFile(fset, path.Join(dir, name), nil, 0)
		if err != nil {
			return nil, nil, err
		}
		files = append(files, file)
	}
	info := &types.Info{Uses: map[*ast.Ident]types.Object{}}
	_, err = (&types.Config{Importer: imports}).Check(dir, fset, files, info)
	return files, info, err
}

// A finder collects the bugs of one file.
type finder struct {
	info    *types.Info
	file    *token.File
	source  string
	suites  []string
	decides bool // the file is in decisions

	function string         // the one being visited
	names    map[string]int // how often each name was given
	bugs     []bug
}

// These replace a piece of code. What is dropped stays in the text, so that its variables are still used.
const (
	dropStatement     = "func() { if false { %s } }()"
	dropCall          = "func() error { if false { return %s }; return nil }()"
	ignoreError       = "func() error { _ = %s; return nil }()"
	ignoreSecondError = "withoutError(%s)"
	invertCondition   = "!(%s)"

	withoutError = "\nfunc withoutError[T any](v T, _ error) (T, error) { return v, nil }\n"
)

func (f *finder) visit(node ast.Node, parents []ast.Node) bool {
	if f.decides {
		f.visitDecision(node)
	}
	switch node := node.(type) {
	case *ast.FuncDecl:
		f.function = node.Name.Name
	case *ast.CallExpr:
		f.visitCall(node, parents)
	case *ast.AssignStmt:
		field, ok := node.Lhs[0].(*ast.SelectorExpr)
		if ok && positionField.MatchString(field.Sel.Name) {
			f.add("drop "+field.Sel.Name, node, dropStatement)
			f.invert(field.Sel.Name, node, parents)
		}
	}
	return true
}

// visitDecision inverts a condition, or drops the update of a field or a counter.
func (f *finder) visitDecision(node ast.Node) {
	switch node := node.(type) {
	case *ast.IfStmt:
		f.add("invert if", node.Cond, invertCondition)
	case *ast.SwitchStmt:
		for _, clause := range node.Body.List {
			if conditions := clause.(*ast.CaseClause).List; node.Tag == nil && len(conditions) > 0 {
				f.add("invert case", conditions[0], invertCondition)
			}
		}
	case *ast.IncDecStmt:
		f.add("drop "+types.ExprString(node.X), node, dropStatement)
	case *ast.AssignStmt:
		_, isVariable := node.Lhs[0].(*ast.Ident)
		if !isVariable || node.Tok == token.ADD_ASSIGN || node.Tok == token.SUB_ASSIGN {
			f.add("drop "+types.ExprString(node.Lhs[0]), node, dropStatement)
		}
	}
}

func (f *finder) visitCall(call *ast.CallExpr, parents []ast.Node) {
	id, _ := call.Fun.(*ast.Ident)
	if selector, ok := call.Fun.(*ast.SelectorExpr); ok {
		id = selector.Sel
	}
	callee, ok := f.info.Uses[id].(*types.Func)
	if !ok || !riskyCall.MatchString(id.Name) {
		return
	}
	if slices.Contains([]string{"sync", "sync/atomic", "container/list", "container/heap"}, callee.Pkg().Path()) {
		return // their Store and Remove have another meaning
	}
	f.invert(id.Name, call, parents)

	results := callee.Signature().Results()
	canFail := results.Len() > 0 && results.At(results.Len()-1).Type().String() == "error"
	switch parent := parents[len(parents)-1]; {
	case discardsResult(parent):
		f.add("drop "+id.Name, parent, dropStatement)
	case canFail && results.Len() == 1:
		f.add("drop "+id.Name, call, dropCall)
		f.add("ignore "+id.Name, call, ignoreError)
	case canFail && results.Len() == 2:
		f.add("ignore "+id.Name, call, ignoreSecondError)
	}
}

func discardsResult(statement ast.Node) bool {
	switch s := statement.(type) {
	case *ast.ExprStmt, *ast.DeferStmt, *ast.GoStmt:
		return true
	case *ast.AssignStmt:
		return !slices.ContainsFunc(s.Lhs, func(e ast.Expr) bool { return types.ExprString(e) != "_" })
	}
	return false
}

// invert adds the bug that inverts the innermost condition under which node runs, if there is one.
func (f *finder) invert(name string, node ast.Node, parents []ast.Node) {
	for _, parent := range slices.Backward(parents) {
		branch, ok := parent.(*ast.IfStmt)
		if ok && node.Pos() > branch.Body.Pos() {
			f.add("invert "+name, branch.Cond, invertCondition)
			return
		}
	}
}

func (f *finder) add(change string, node ast.Node, format string) {
	from, to := f.file.Offset(node.Pos()), f.file.Offset(node.End())
	source := f.source[:from] + fmt.Sprintf(format, f.source[from:to]) + f.source[to:] + withoutError
	if slices.ContainsFunc(f.bugs, func(b bug) bool { return b.source == source }) {
		return // two calls under one condition
	}
	name := fmt.Sprintf("%s %s: %s", f.file.Name(), f.function, change)
	f.names[name]++
	f.bugs = append(f.bugs, bug{
		name:   fmt.Sprintf("%s #%d", name, f.names[name]),
		file:   f.file.Name(),
		line:   f.file.Line(node.Pos()),
		source: source,
		suites: f.suites,
	})
}
