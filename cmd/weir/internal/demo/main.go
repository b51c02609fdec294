// Command demo demonstrates weir's guarantee: it pushes records through kills and an outage, and
// counts what arrives.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"time"
)

func main() {
	weir := flag.String("weir", "bin/weir", "the binary")
	records := flag.Int("records", 20_000, "records to push")
	weida := flag.String("fleet", "", "the weida binary; with it, the demo is that of a fleet")
	outbox := flag.Bool("outbox", false, "show the outbox source, which needs PostgreSQL")
	flag.Parse()
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute) // it only catches a hang
	var err error
	switch {
	case *outbox:
		err = runOutbox(ctx, *weir, os.Stdout)
	case *weida == "":
		err = run(ctx, *weir, *records, os.Stdout)
	default:
		err = runFleets(ctx, *weir, *weida, *records, os.Stdout)
	}
	cancel()
	if err != nil {
		fmt.Fprintln(os.Stderr, "demo:", err)
		os.Exit(1)
	}
}
