package compattest

import (
	"bytes"
	"encoding/json"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"sync"
	"testing"

	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/testtier"
)

const module = "github.com/weir-agent/weir/"

// listed is a package as go list describes it.
type listed struct {
	ImportPath, Name, Dir, Export string
	GoFiles                       []string
}

// build is this module, compiled with one set of tags.
type build struct {
	ours     []listed
	importer types.Importer // not safe for concurrent use
	files    *token.FileSet
}

// listings holds the output of go list for each set of tags, as a func() ([]byte, error).
var listings sync.Map

func compile(t *testing.T, tags string) *build {
	t.Helper()
	if runtime.GOOS != "linux" {
		t.Skip("the snapshots describe the build for Linux")
	}
	testtier.Binaries(t)
	if tags != "" {
		testtier.Full(t)
	}
	list, _ := listings.LoadOrStore(tags, sync.OnceValues(func() ([]byte, error) {
		cmd := exec.Command("go", "list", "-buildvcs=false", "-tags", tags, "-deps", "-export",
			"-json=ImportPath,Name,Dir,Export,GoFiles", "./...")
		cmd.Dir, cmd.Stderr = launchtest.Root(), os.Stderr
		return cmd.Output()
	}))
	out, err := list.(func() ([]byte, error))()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	b, exports := &build{files: token.NewFileSet()}, map[string]string{}
	for dec := json.NewDecoder(bytes.NewReader(out)); dec.More(); {
		var p listed
		if err := dec.Decode(&p); err != nil {
			t.Fatal(err)
		}
		if exports[p.ImportPath] = p.Export; strings.HasPrefix(p.ImportPath, module) && p.GoFiles != nil {
			b.ours = append(b.ours, p)
		}
	}
	b.importer = importer.ForCompiler(b.files, "gc", func(path string) (io.ReadCloser, error) {
		return os.Open(exports[path])
	})
	return b
}

func (b *build) parse(t *testing.T, p listed) (files []*ast.File) {
	t.Helper()
	for _, name := range p.GoFiles {
		file, err := parser.ParseFile(b.files, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, file)
	}
	return files
}

// The variables of settings are in the snapshots of the settings. These are all others.
func TestCompatibleVariables(t *testing.T) {
	b, facts, variable := compile(t, "cluster"), Facts{}, regexp.MustCompile(`^"(WEI(R|DA)_\w*[^_])"$`)
	for _, p := range b.ours {
		if strings.HasSuffix(p.ImportPath, "test") {
			continue
		}
		for _, file := range b.parse(t, p) {
			for node := range ast.Preorder(file) {
				if literal, ok := node.(*ast.BasicLit); ok && variable.MatchString(literal.Value) {
					facts.Add(strings.Trim(literal.Value, `"`), "environment variable")
				}
			}
		}
	}
	Check(t, facts, "variables")
}
