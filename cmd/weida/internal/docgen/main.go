// Command docgen generates the man pages and the command reference of weida. The reference has the
// cluster's commands too, so generate it with -tags cluster.
package main

import (
	"flag"
	"fmt"
	"os"

	"github.com/weir-agent/weir/cmd/internal/reference"
	"github.com/weir-agent/weir/cmd/weida/internal/cli"
)

func main() {
	man := flag.String("man", "", "directory for the manual pages; without it, the reference is printed")
	flag.Parse()
	var err error
	if *man != "" {
		err = reference.Man(cli.New(), *man)
	} else {
		_, err = fmt.Print(commands())
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func commands() string {
	return reference.Commands(cli.New(), "Commands of weida", "\n`weida cluster`, `weida node`, and `create`, `set` "+
		"and `delete` for queues and connectors manage\n[a cluster](cluster.md), and need the `weida-cluster` "+
		"binary.\n")
}
