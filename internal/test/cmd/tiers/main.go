// Tiers reads the results that the test targets have saved, and knows from them which tests CI still owes: those
// that make test has left to it, and those in the table of promises. See docs/development/testing.md, "What CI runs".
//
// Usage, from the top directory:
//
//	tiers [FLAG...] count                  print how many tests passed, failed and were skipped
//	tiers [FLAG...] run go test -json ...  run the command on the tests that are owed
//	tiers [FLAG...] check                  fail unless every test in the table has passed
package main

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"regexp"
)

type options struct {
	results  string
	table    string
	packages *regexp.Regexp
	parallel int
}

func main() {
	o := options{packages: new(regexp.Regexp)}
	flag.StringVar(&o.results, "results", os.Getenv("TEST_RESULTS"), "the `directory` of the results")
	flag.StringVar(&o.table, "table", "", "the `page` with the table of promises")
	flag.TextVar(o.packages, "packages", regexp.MustCompile(""), "run only the packages that match this `expression`")
	flag.IntVar(&o.parallel, "p", 2, "how many packages run at a time")
	flag.Parse()
	if err := execute(o, flag.Args(), os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "tiers:", err)
		os.Exit(1)
	}
}

func execute(o options, args []string, out io.Writer) error {
	known, err := readResults(o.results)
	if err != nil {
		return err
	}
	var promised []test
	if o.table != "" {
		promised, err = readTable(o.table)
		if err != nil {
			return err
		}
	}
	switch {
	case len(args) == 1 && args[0] == "count":
		known.printCounts(out)
		return nil
	case len(args) > 1 && args[0] == "run":
		return run(o, owed(known, promised), args[1:], out)
	case len(args) == 1 && args[0] == "check" && o.table != "":
		return check(known, promised, out)
	}
	return errors.New("want count, run with a command, or check with -table")
}

func check(known results, promised []test, out io.Writer) error {
	unguarded := 0
	for _, t := range promised {
		if known[t] != passed {
			fmt.Fprintf(out, "%s: %s\n", t, known[t])
			unguarded++
		}
	}
	if unguarded > 0 {
		return fmt.Errorf("%d of the %d tests that guard promises have not passed", unguarded, len(promised))
	}
	fmt.Fprintf(out, "All %d tests that guard promises have passed.\n", len(promised))
	known.printCounts(out)
	return nil
}
