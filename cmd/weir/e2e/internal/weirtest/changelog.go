package weirtest

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/markdown"
)

// WantUpgradeStep fails the test unless the steps for the upgrade from the last release contain a text. Line breaks
// count as spaces.
func WantUpgradeStep(t *testing.T, text string) {
	t.Helper()
	changelog := markdown.Read(t, filepath.Join(launchtest.Root(), "CHANGELOG.md")).Text
	_, steps, _ := strings.Cut(changelog, "\n#### Upgrading from ")
	steps, _, _ = strings.Cut(steps, "\n## ")
	if text == "" || !strings.Contains(strings.Join(strings.Fields(steps), " "), text) {
		t.Errorf("no upgrade step of this version in CHANGELOG.md contains %q", text)
	}
}
