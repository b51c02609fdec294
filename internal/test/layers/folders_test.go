package layers

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/markdown"
)

// mostFolders keeps internal/ small enough to be read at a glance. A new package belongs in one of the folders.
const mostFolders = 12

// foldersInOrder returns the folders of the table in ARCHITECTURE.md, from the lowest layer to the highest.
func foldersInOrder(t *testing.T) (folders []string) {
	page := markdown.Read(t, filepath.Join(launchtest.Root(), "ARCHITECTURE.md"))
	for line := range strings.Lines(page.Section("The folders of internal/").Text) {
		if row, isRow := strings.CutPrefix(line, "| `internal/"); isRow {
			folder, _, _ := strings.Cut(row, "/")
			folders = append(folders, folder)
		}
	}
	return folders
}

// folderOf returns the folder of internal/ that holds a package, or "" if none does.
func folderOf(importPath string) string {
	below, isInternal := strings.CutPrefix(importPath, module+"/internal/")
	if !isInternal {
		return ""
	}
	folder, _, _ := strings.Cut(below, "/")
	return folder
}

// upwardImports returns the imports of p that lead to a later folder.
func upwardImports(p listed, folders []string) (upward []string) {
	own := folderOf(p.ImportPath)
	if own == "" || within(strings.TrimPrefix(p.ImportPath, module+"/"), testSupport) {
		return nil
	}
	for _, imported := range p.Imports {
		if slices.Index(folders, folderOf(imported)) > slices.Index(folders, own) {
			upward = append(upward, imported)
		}
	}
	return upward
}

func TestEachFolderOfInternalHasARule(t *testing.T) {
	entries, err := os.ReadDir(filepath.Join(launchtest.Root(), "internal"))
	if err != nil {
		t.Fatal(err)
	}
	var present []string
	for _, entry := range entries {
		if entry.IsDir() {
			present = append(present, entry.Name())
		}
	}
	if documented := slices.Sorted(slices.Values(foldersInOrder(t))); !slices.Equal(present, documented) {
		t.Errorf("internal/ has the folders %v, but ARCHITECTURE.md has rules for %v", present, documented)
	}
	if len(present) > mostFolders {
		t.Errorf("internal/ has %d folders, want at most %d", len(present), mostFolders)
	}
}

func TestAFolderOfInternalImportsOnlyEarlierOnes(t *testing.T) {
	folders := foldersInOrder(t)
	for _, p := range goList(t) {
		for _, imported := range upwardImports(p, folders) {
			t.Errorf("%s must not import %s, which is in a later row of the table in ARCHITECTURE.md", p.ImportPath, imported)
		}
	}

	planted := listed{
		ImportPath: module + "/internal/system/epoll",
		Imports:    []string{"os", module + "/internal/base/beat", module + "/internal/setting"},
	}
	if got := upwardImports(planted, folders); !slices.Equal(got, planted.Imports[2:]) {
		t.Errorf("of the imports %v, these are refused: %v", planted.Imports, got)
	}
}

// A package's comment lists where to look for a topic.
func TestTheFilesInPackageCommentsExist(t *testing.T) {
	entry := regexp.MustCompile(`(?m)^//   - (\w+\.go(?:, \w+\.go)*): `)
	checked := 0
	for _, p := range goList(t) {
		dir := filepath.Join(launchtest.Root(), strings.TrimPrefix(p.ImportPath, module))
		for _, file := range p.GoFiles {
			text, err := os.ReadFile(filepath.Join(dir, file))
			if err != nil {
				t.Fatal(err)
			}
			for _, match := range entry.FindAllSubmatch(text, -1) {
				for name := range strings.SplitSeq(string(match[1]), ", ") {
					checked++
					if _, err := os.Stat(filepath.Join(dir, name)); err != nil {
						t.Errorf("the comment of %s: %v", p.ImportPath, err)
					}
				}
			}
		}
	}
	if checked == 0 {
		t.Error("no package comment lists a file")
	}
}
