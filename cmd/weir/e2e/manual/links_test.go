package manual

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// generated names the directories that builds and git own.
var generated = []string{".git", ".venv", "bin", "build", "dist", "node_modules", "target"}

// allFiles returns the files that match, except those that builds have left.
func allFiles(t *testing.T, matches func(path string) bool) (files []string) {
	t.Helper()
	err := filepath.WalkDir(root, func(path string, entry os.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && slices.Contains(generated, entry.Name()):
			return filepath.SkipDir
		case entry.Type().IsRegular() && matches(path):
			files = append(files, path)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// allPages returns every Markdown file.
func allPages(t *testing.T) []string {
	t.Helper()
	return allFiles(t, func(path string) bool { return filepath.Ext(path) == ".md" })
}

// notInAnchors matches the punctuation that the anchor of a heading leaves out.
var notInAnchors = regexp.MustCompile(`[^\w\s#-]`)

// checkTarget returns an error unless a file exists, and has the heading if there is one.
func checkTarget(file, heading string) error {
	if heading == "" {
		_, err := os.Stat(file)
		return err
	}
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	anchors := strings.ReplaceAll(notInAnchors.ReplaceAllString(strings.ToLower(string(text)), ""), " ", "-")
	if !strings.Contains(anchors, "#-"+heading+"\n") {
		return fmt.Errorf("it has no heading %s", heading)
	}
	return nil
}

// Every relative link in the documents points to an existing file and heading.
func TestLinks(t *testing.T) {
	link := regexp.MustCompile(`\]\(([^)\s]+)\)`)
	n := 0
	for _, file := range allPages(t) {
		content, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range link.FindAllStringSubmatch(string(content), -1) {
			path, heading, _ := strings.Cut(m[1], "#")
			if strings.Contains(path, "://") {
				continue
			}
			n++
			target := file
			if path != "" {
				target = filepath.Join(filepath.Dir(file), path)
			}
			if err := checkTarget(target, heading); err != nil {
				t.Errorf("%s links to %s: %v", file, m[1], err)
			}
		}
	}
	if n < 20 {
		t.Errorf("only %d links were found", n)
	}
}

// Messages, help texts, alerts and comments name pages of the manual, and no page forwards to another.
func TestEachPageThatTheCodeNamesExists(t *testing.T) {
	isCode := func(path string) bool {
		isMadeUp := strings.HasSuffix(path, "_test.go") || strings.Contains(path, "/testdata/")
		return !isMadeUp && slices.Contains([]string{".go", ".js", ".html", ".py", ".ts", ".rs", ".java", ".c", ".h", ".yml", ".mk"},
			filepath.Ext(path))
	}
	page := regexp.MustCompile(`\b(docs/[\w/-]+\.md)(?:#([\w-]+))?`)
	n := 0
	for _, file := range allFiles(t, isCode) {
		content, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range page.FindAllStringSubmatch(string(content), -1) {
			n++
			if err := checkTarget(root+m[1], m[2]); err != nil {
				t.Errorf("%s names %s: %v", strings.TrimPrefix(file, root), m[0], err)
			}
		}
	}
	if n < 100 {
		t.Errorf("only %d paths were found", n)
	}
}

// Users copy the examples and manifests, and follow the paths in their comments.
func TestPathsInExamplesAndManifests(t *testing.T) {
	isCopied := func(path string) bool {
		isExample := strings.Contains(path, "/deploy/") || strings.Contains(path, "/examples/")
		return isExample && filepath.Ext(path) != ".pyc"
	}
	// A path begins at the root of the repository, and may be the end of a URL.
	path := regexp.MustCompile(`(?:[\s("\x60]|/blob/main/)((?:docs|deploy|clients)/[\w./-]*\w)(?:#([\w-]+))?`)
	isGenerated := func(name string) bool { return slices.Contains(generated, name) }
	n := 0
	for _, file := range allFiles(t, isCopied) {
		content, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, m := range path.FindAllStringSubmatch(string(content), -1) {
			if slices.ContainsFunc(strings.Split(m[1], "/"), isGenerated) {
				continue
			}
			n++
			if err := checkTarget(root+m[1], m[2]); err != nil {
				t.Errorf("%s names %s: %v", strings.TrimPrefix(file, root), m[1], err)
			}
		}
	}
	if n < 50 {
		t.Errorf("only %d paths were found", n)
	}
}
