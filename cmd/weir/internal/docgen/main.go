// Command docgen generates the man pages and the command, configuration and metrics references.
package main

import (
	"flag"
	"fmt"
	"os"
)

func main() {
	man := flag.String("man", "", "directory for the manual pages")
	docs := flag.String("docs", "", "directory for configuration.md, commands.md and metrics.md")
	flag.Parse()
	if err := write(*man, *docs); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
