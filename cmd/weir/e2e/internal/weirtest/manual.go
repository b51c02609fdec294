package weirtest

import (
	"archive/tar"
	"bytes"
	"io"
	"os/exec"
	"testing"

	"github.com/weir-agent/weir/internal/test/launchtest"
)

// Document is a page of the manual, or an example configuration.
type Document struct{ Path, Text string }

// ManualOf returns the documents of a commit.
func ManualOf(t *testing.T, commit string) (all []Document) {
	t.Helper()
	git := exec.Command("git", "archive", commit, "README.md", "docs/*.md", "deploy/*.toml")
	git.Dir = launchtest.Root()
	archive, err := git.Output()
	if err != nil {
		t.Fatalf("%v: %v", git, err)
	}
	files := tar.NewReader(bytes.NewReader(archive))
	for file, err := files.Next(); err == nil; file, err = files.Next() {
		if file.Typeflag == tar.TypeReg {
			text, _ := io.ReadAll(files) // it is in memory
			all = append(all, Document{file.Name, string(text)})
		}
	}
	return all
}
