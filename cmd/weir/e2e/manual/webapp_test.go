package manual

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/markdown"
	"github.com/weir-agent/weir/internal/test/receivertest"
)

// webFrameworks is the need of a page whose applications push with our clients.
const webFrameworks = "web-frameworks"

// installWebApplication does in dir what the reader does with pip, npm or go build, for the application
// in blocks. addresses replaces the page's addresses with free ones.
func installWebApplication(t *testing.T, dir string, blocks []markdown.Block, addresses *strings.Replacer) {
	t.Helper()
	for _, one := range blocks {
		switch one.Use {
		case "file=api.py":
			for _, program := range []string{"gunicorn", "uvicorn", "pytest"} {
				install(t, receivertest.Cached(t, "flask/bin/"+program), filepath.Join(dir, "bin", program))
			}
		case "file=api.mjs":
			modules := filepath.Join(dir, "node_modules")
			buildTypeScriptClient(t, filepath.Join(modules, "weir-client"))
			install(t, receivertest.Cached(t, "frameworks/node_modules/express"), filepath.Join(modules, "express"))
		case "file=api.go":
			install(t, launchtest.BuildSource(t, addresses.Replace(one.Text)), filepath.Join(dir, "api"))
		}
	}
}

// buildTypeScriptClient builds a copy of the client in dir, because other tests build in the checkout.
func buildTypeScriptClient(t *testing.T, dir string) {
	t.Helper()
	const client = root + "clients/typescript/"
	if err := os.CopyFS(filepath.Join(dir, "src"), os.DirFS(client+"src")); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"package.json", "tsconfig.json", "tsconfig.cjs.json", "mark-commonjs.mjs"} {
		text, err := os.ReadFile(client + name)
		if err != nil {
			t.Fatal(err)
		}
		weirtest.WriteFile(t, filepath.Join(dir, name), string(text))
	}
	install(t, receivertest.Cached(t, "typescript/node_modules"), filepath.Join(dir, "node_modules"))
	build := exec.CommandContext(t.Context(), weirtest.Tool(t, "npm", "npm"), "run", "build")
	build.Dir = dir
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
}
