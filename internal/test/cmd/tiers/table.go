package main

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/weir-agent/weir/internal/test/markdown"
)

const tableHeading = "Which test guards which promise"

var (
	// quoted matches text in backquotes. A colon follows that of a package.
	quoted     = regexp.MustCompile("`([^`]+)`(:?)")
	testName   = regexp.MustCompile(`^(Test|Fuzz)\S+$`)
	scriptName = regexp.MustCompile(`^\S+\.(sh|py)$`)
)

// readTable returns the tests that guard the promises, each once.
func readTable(page string) ([]test, error) {
	text, err := os.ReadFile(page)
	if err != nil {
		return nil, err
	}
	section, _ := markdown.Section(string(text), tableHeading)
	_, rows, _ := strings.Cut(section, "---|\n")
	var all []test
	for row := range strings.Lines(rows) {
		if !strings.HasPrefix(row, "|") {
			continue
		}
		promise, cell, _ := strings.Cut(row[1:], "|")
		tests, err := parseCell(cell)
		if err != nil {
			return nil, fmt.Errorf("%s: the promise %q: %w", page, strings.TrimSpace(promise), err)
		}
		for _, t := range tests {
			if !slices.Contains(all, t) {
				all = append(all, t)
			}
		}
	}
	if len(all) == 0 {
		return nil, fmt.Errorf("%s has no table under %q", page, tableHeading)
	}
	return all, nil
}

// parseCell refuses what it does not understand, so that a typing error cannot take a test out of CI.
func parseCell(cell string) ([]test, error) {
	var tests []test
	pkg := ""
	for _, match := range quoted.FindAllStringSubmatch(cell, -1) {
		word := match[1]
		switch {
		case match[2] == ":":
			pkg = word
		case testName.MatchString(word) && pkg != "":
			tests = append(tests, test{pkg, word})
		case scriptName.MatchString(word):
			tests = append(tests, test{path: word})
		default:
			return nil, fmt.Errorf("%s is neither a script nor a test that follows its package", word)
		}
	}
	if len(tests) == 0 {
		return nil, fmt.Errorf("no test is in %q", cell)
	}
	return tests, nil
}
