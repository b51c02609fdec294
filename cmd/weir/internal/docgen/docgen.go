package main

import (
	_ "embed"
	"os"
	"path/filepath"
	"strings"

	"github.com/weir-agent/weir/cmd/internal/reference"
	"github.com/weir-agent/weir/cmd/weir/internal/cli"
	"github.com/weir-agent/weir/cmd/weir/internal/config"
	"github.com/weir-agent/weir/cmd/weir/internal/metrics"
	"github.com/weir-agent/weir/internal/base/glossary"
	"github.com/weir-agent/weir/internal/setting"
)

//go:embed examples.txt
var examples string

// write writes the man pages to man and the references to docs. An empty path is skipped.
func write(man, docs string) error {
	if man != "" {
		if err := reference.Man(cli.Root(), man); err != nil {
			return err
		}
	}
	if docs == "" {
		return nil
	}
	settings, err := reference.WithExamples(configuration(), examples)
	if err != nil {
		return err
	}
	for name, text := range map[string]string{
		"configuration.md": settings, "admin-api.md": adminAPI(), "metrics.md": series(),
		"commands.md": reference.Commands(cli.Root(), "Commands", ""),
	} {
		if err := os.WriteFile(filepath.Join(docs, name), []byte(text), 0o644); err != nil {
			return err
		}
	}
	return nil
}

// configuration returns the configuration reference.
func configuration() string {
	var b strings.Builder
	if err := setting.Reference(&b, new(config.Config)); err != nil {
		panic(err) // writing to a strings.Builder cannot fail
	}
	return b.String()
}

// series returns the metrics reference.
func series() string {
	var b strings.Builder
	if err := metrics.Reference(&b); err != nil {
		panic(err) // cannot happen: every daemon registers the same series
	}
	return new(glossary.Page).Next(b.String())
}
