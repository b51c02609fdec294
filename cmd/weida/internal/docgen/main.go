// Command docgen generates the man pages and the references of weida. That of the commands has the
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
	settings := flag.Bool("settings", false, "print the reference of the broker's configuration instead")
	flag.Parse()
	var err error
	switch {
	case *man != "":
		err = reference.Man(cli.New(), *man)
	case *settings:
		err = writeSettings(os.Stdout)
	default:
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
