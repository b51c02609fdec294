package layers

import (
	"encoding/json"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/testtier"
)

const module = "github.com/weir-agent/weir"

type listed struct {
	ImportPath, Name string
	Imports, GoFiles []string
}

func goList(t *testing.T) []listed {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "go", "list", "-tags", "cluster", "-json=ImportPath,Name,Imports,GoFiles", module+"/...")
	cmd.Dir = launchtest.Root() // which keeps go test from caching the result past a change
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	var all []listed
	for dec := json.NewDecoder(strings.NewReader(string(out))); ; {
		var p listed
		if err := dec.Decode(&p); errors.Is(err, io.EOF) {
			return all
		} else if err != nil {
			t.Fatal(err)
		}
		all = append(all, p)
	}
}

// A package that users can import is on the page of the Go API, or its comment says that it is not promised.
func TestUsersFindTheirPackage(t *testing.T) {
	testtier.Extended(t)
	read := func(path ...string) string {
		text, err := os.ReadFile(filepath.Join(launchtest.Root(), filepath.Join(path...)))
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	page := read("docs/reference/compatibility.md")
	for _, p := range goList(t) {
		name := strings.TrimPrefix(p.ImportPath, module+"/")
		if p.Name == "main" || len(p.GoFiles) == 0 || slices.Contains(strings.Split(name, "/"), "internal") {
			continue
		}
		isNamed := strings.Contains(page, "`"+name+"`")
		saysSo := slices.ContainsFunc(p.GoFiles, func(file string) bool {
			return strings.Contains(read(name, file), "\n// This package is not promised")
		})
		if isNamed == saysSo {
			t.Errorf("%s: docs/reference/compatibility.md names it: %t; it says that it is not promised: %t",
				name, isNamed, saysSo)
		}
	}
}

// A program that uses weida or its broker links the Web binding only if it imports it.
func TestTheWebBindingIsLeftOut(t *testing.T) {
	testtier.Extended(t)
	for pkg, want := range map[string]bool{"weida": false, "weida/broker/wabstore": false, "weida/web": true} {
		out, err := exec.CommandContext(t.Context(), "go", "list", "-deps", module+"/"+pkg).Output()
		if err != nil {
			t.Fatalf("go list: %v", err)
		}
		for _, part := range []string{"weida/web", "websocket", "http3"} {
			if got := strings.Contains(string(out), part); got != want {
				t.Errorf("%s links %s: %t", pkg, part, got)
			}
		}
	}
}

// A worker does not link the broker, and neither binary links Raft.
func TestTheBrokerAndRaftAreLeftOut(t *testing.T) {
	testtier.Extended(t)
	unwanted := map[string]string{"weida/queue": "weida/broker", "cmd/weir": "hashicorp/raft", "cmd/weida": "hashicorp/raft"}
	for pkg, part := range unwanted {
		out, err := exec.CommandContext(t.Context(), "go", "list", "-deps", "-tags", "cluster", module+"/"+pkg).Output()
		if err != nil {
			t.Fatalf("go list: %v", err)
		}
		if strings.Contains(string(out), part) {
			t.Errorf("%s links %s", pkg, part)
		}
	}
}

// Without -tags cluster, neither weida nor weir links the cluster engine.
func TestClustersAreLeftOut(t *testing.T) {
	testtier.Extended(t)
	for _, tags := range []string{"", "cluster"} {
		out, err := exec.CommandContext(t.Context(), "go", "list", "-deps", "-tags", tags, module+"/cmd/weida", module+"/cmd/weir").Output()
		if err != nil {
			t.Fatalf("go list: %v", err)
		}
		if got := strings.Contains(string(out), "nats-server"); got != (tags == "cluster") {
			t.Errorf("with -tags %q the engine is built in: %t", tags, got)
		}
	}
}
