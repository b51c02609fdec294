package main

import (
	_ "embed"
	"io"
	"strings"

	"github.com/weir-agent/weir/cmd/internal/reference"
	"github.com/weir-agent/weir/cmd/weida/internal/cli"
)

//go:embed examples.txt
var examples string

// writeSettings writes the reference of the broker's configuration.
func writeSettings(w io.Writer) error {
	keys, err := runWeida("broker", "config", "reference")
	if err != nil {
		return err
	}
	page, err := reference.WithExamples(keys, examples)
	if err != nil {
		return err
	}
	_, err = io.WriteString(w, page)
	return err
}

func runWeida(args ...string) (string, error) {
	var out strings.Builder
	cmd := cli.New()
	cmd.SetArgs(args)
	cmd.SetOut(&out)
	err := cmd.Execute()
	return out.String(), err
}
