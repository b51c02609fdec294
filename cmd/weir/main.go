// Command weir is a durable local write-ahead buffer; see README.md.
package main

import (
	"os"
	_ "time/tzdata" // for time_zone in the container image, which has no zone files

	"github.com/weir-agent/weir/cmd/weir/internal/cli"
)

func main() {
	os.Exit(cli.Main(os.Args[1:], os.Stdin, os.Stdout, os.Stderr))
}
