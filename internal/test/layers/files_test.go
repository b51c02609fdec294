package layers

import (
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weir-agent/weir/internal/test/testtier"
)

// One declaration in the wrong file is enough to tie most files of a package together.
func TestTheDrainsFilesDependInOneDirection(t *testing.T) {
	testtier.Extended(t)
	const drain = module + "/drain"
	const format = `{{.ImportPath}}|{{.Export}}|{{.Dir}}|{{join .GoFiles " "}}`
	out, err := exec.Command("go", "list", "-export", "-deps", "-f", format, drain).Output()
	if err != nil {
		t.Fatal(err)
	}
	// The controllers of pace share the type Pace, and the two files of schedule are one data structure.
	exempt := []string{drain + "/internal/pace", drain + "/internal/schedule"}
	exports := map[string]string{}
	for line := range strings.Lines(string(out)) { // each package follows those that it imports
		fields := strings.Split(line, "|")
		path := fields[0]
		exports[path] = fields[1]
		isPart := path == drain || strings.HasPrefix(path, drain+"/internal/")
		if !isPart || slices.Contains(exempt, path) {
			continue
		}
		uses := usesBetweenFiles(t, fields[2], strings.Fields(fields[3]), exports)
		if cycle := uses.cycle(); cycle != nil {
			t.Errorf("the files of %s form a cycle:\n%s", path, strings.Join(cycle, "\n"))
		}
	}
}

// fileUses has, for each file, the other files that it uses, with one of their names.
type fileUses map[string]map[string]string

func usesBetweenFiles(t *testing.T, dir string, names []string, exports map[string]string) fileUses {
	positions := token.NewFileSet()
	uses := fileUses{}
	var files []*ast.File
	for _, name := range names {
		file, err := parser.ParseFile(positions, filepath.Join(dir, name), nil, 0)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, file)
		uses[name] = map[string]string{}
	}
	open := func(path string) (io.ReadCloser, error) { return os.Open(exports[path]) }
	config := types.Config{Importer: importer.ForCompiler(positions, "gc", open)}
	info := types.Info{Uses: map[*ast.Ident]types.Object{}}
	pkg, err := config.Check(dir, positions, files, &info)
	if err != nil {
		t.Fatal(err)
	}
	for use, declared := range info.Uses {
		from := filepath.Base(positions.Position(use.Pos()).Filename)
		to := filepath.Base(positions.Position(declared.Pos()).Filename)
		if declared.Pkg() == pkg && from != to {
			uses[from][to] = use.Name
		}
	}
	return uses
}

// cycle returns the steps of one cycle, or nil.
func (uses fileUses) cycle() []string {
	for _, file := range slices.Sorted(maps.Keys(uses)) {
		if steps := uses.path(file, file, map[string]bool{}); steps != nil {
			return steps
		}
	}
	return nil
}

func (uses fileUses) path(from, to string, seen map[string]bool) []string {
	seen[from] = true
	for next, name := range uses[from] {
		step := []string{from + " uses " + name + " of " + next}
		if next == to {
			return step
		}
		if seen[next] {
			continue
		}
		if rest := uses.path(next, to, seen); rest != nil {
			return append(step, rest...)
		}
	}
	return nil
}
