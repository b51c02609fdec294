package launchtest

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

func TestASecondTestProgramDoesNotLinkAgain(t *testing.T) {
	var files [2]os.FileInfo
	for i := range files {
		builds.Clear() // as in a new process
		file, err := os.Open(BuildSource(t, "package main\n\nfunc main() {}\n"))
		if err != nil {
			t.Fatal(err)
		}
		defer file.Close() // until then, no new file gets its inode
		if files[i], err = file.Stat(); err != nil {
			t.Fatal(err)
		}
	}
	if !os.SameFile(files[0], files[1]) {
		t.Error("the binary was written twice")
	}
}

func TestAPatchReplacesASourceFile(t *testing.T) {
	const pkg = "conformance/cmd/conformance"
	patch := map[string]string{filepath.Join(Root(), pkg, "main.go"): "package main\n\nfunc main() { print(7) }\n"}
	p := Start(t, exec.Command(BuildPatched(t, pkg, patch)))
	if code := p.AwaitExit(); code != 0 || p.Log.String() != "7" {
		t.Errorf("exit status %d, output %q, want 7", code, p.Log)
	}
}
