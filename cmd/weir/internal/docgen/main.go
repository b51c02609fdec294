// Command docgen generates the man pages and the references of commands, settings, metrics and admin routes.
package main

import (
	"flag"
	"fmt"
	"os"
)

func main() {
	man := flag.String("man", "", "directory for the manual pages")
	docs := flag.String("docs", "", "directory for the references")
	flag.Parse()
	if err := write(*man, *docs); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}
