// Command weir-bench benchmarks weir against baselines measured in the same run. See
// docs/reference/performance.md.
package main

import (
	"os"

	"github.com/weir-agent/weir/cmd/weir-bench/internal/cli"
)

func main() {
	os.Exit(cli.Main(os.Args[1:], os.Stdout, os.Stderr))
}
