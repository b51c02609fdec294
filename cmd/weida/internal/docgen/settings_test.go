//go:build cluster && (linux || darwin)

package main

import (
	"os"
	"strings"
	"testing"

	"github.com/weir-agent/weir/internal/test/markdown"
)

const settingsPage = "../../../../docs/weida/broker-configuration.md"

func TestConfigReferenceIsCurrent(t *testing.T) {
	var want strings.Builder
	if err := writeSettings(&want); err != nil || markdown.Read(t, settingsPage).Text != want.String() {
		t.Errorf("%s is out of date: run make docs (%v)", settingsPage, err)
	}
}

func TestConfigCheckAcceptsTheExamples(t *testing.T) {
	blocks := markdown.Read(t, settingsPage).Code("toml")
	if len(blocks) == 0 {
		t.Fatal("the page has no example")
	}
	t.Chdir(t.TempDir())
	for _, block := range blocks {
		if err := os.WriteFile("broker.toml", []byte(block), 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := runWeida("broker", "config", "check", "--config", "broker.toml"); err != nil {
			t.Errorf("%v in:\n%s", err, block)
		}
	}
}
