//go:build cluster && (linux || darwin)

package main

import (
	"os"
	"testing"
)

func TestReferenceIsCurrent(t *testing.T) {
	const file = "../../../../docs/weida/commands.md"
	if got, err := os.ReadFile(file); err != nil || string(got) != commands() {
		t.Errorf("%s is out of date: run make docs (%v)", file, err)
	}
}
