package main

import (
	"os"
	"slices"
	"strings"
	"testing"
)

func TestEveryPromisedRouteIsDescribed(t *testing.T) {
	snapshot, err := os.ReadFile("../../../../internal/test/compattest/snapshots/weir-routes.txt")
	if err != nil {
		t.Fatal(err)
	}
	var promised, described []string
	for line := range strings.Lines(string(snapshot)) {
		pattern, _, _ := strings.Cut(line, ": ")
		promised = append(promised, strings.TrimSuffix(pattern, "{$}"))
	}
	for _, r := range routes {
		described = append(described, r.pattern)
	}
	slices.Sort(promised)
	slices.Sort(described)
	if promised = slices.Compact(promised); !slices.Equal(described, promised) {
		t.Errorf("described: %q\npromised: %q", described, promised)
	}
}
