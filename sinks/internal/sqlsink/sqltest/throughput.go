package sqltest

import (
	"bytes"
	"flag"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/test/launch"
	"github.com/weir-agent/weir/internal/test/launchtest"
)

var release = flag.String("release", "", "the commit with which BenchmarkAgainstRelease compares this checkout")

// OrdersTable is the table of CompareThroughput.
const OrdersTable = "CREATE TABLE orders (record_id varchar(71) PRIMARY KEY, n bigint, price numeric(12,2), who text, " +
	"at timestamp(6) NULL)"

// CompareThroughput times how fast this checkout and a release deliver a backlog to OrdersTable. Each iteration is
// a pair of runs, in alternating order. It reports the ratios of this checkout's throughput to the release's.
func CompareThroughput(b *testing.B, kind, url, passwordFile string, exec func(...string)) {
	if *release == "" {
		b.Skip("needs -args -release COMMIT")
	}
	const records = 40_000
	var input []byte
	for n := range records {
		input = fmt.Appendf(input, `{"n":%d,"price":19.99,"who":{"name":"c%[1]d"},"at":"2026-09-21T16:13:20+02:00"}`+"\n", n)
	}
	settings := fmt.Sprintf("[drain]\nlinger = '5ms'\n[sink]\ntype = '%s'\n[sink.%[1]s]\nurl = %q\npassword_file = %q\n"+
		"table = 'orders'\ncolumns = { n = '{.n}', price = '{.price}', who = '{.who.name}', at = '{.at}' }",
		kind, url, passwordFile)
	var nodes []*launch.Node
	for _, program := range []string{launchtest.BuildRelease(b, *release, "cmd/weir"), launchtest.Build(b, "cmd/weir")} {
		node, err := launch.NewWeir(program, b.TempDir(), settings)
		if err != nil {
			b.Fatal(err)
		}
		b.Cleanup(node.Close)
		nodes = append(nodes, node)
	}
	var ratios []float64
	for b.Loop() {
		var seconds [2]float64
		first := len(ratios) % 2
		for _, i := range []int{first, 1 - first} {
			exec("TRUNCATE orders")
			seconds[i] = timeBacklog(b, nodes[i], input).Seconds()
		}
		ratios = append(ratios, seconds[0]/seconds[1])
	}
	slices.Sort(ratios)
	b.ReportMetric(ratios[len(ratios)/4], "lower-quartile")
	b.ReportMetric(ratios[len(ratios)/2], "median")
	b.ReportMetric(ratios[len(ratios)*3/4], "upper-quartile")
}

// timeBacklog starts the daemon anew, because the concurrency that it has adapted to would bias all later runs.
func timeBacklog(b *testing.B, node *launch.Node, input []byte) time.Duration {
	if err := node.Start(); err != nil {
		b.Fatal(err)
	}
	defer func() {
		if err := node.Stop(); err != nil {
			b.Error(err)
		}
	}()
	run := func(input []byte, args ...string) {
		if _, err := node.Run(input, args...); err != nil {
			b.Fatal(err)
		}
	}
	delivered := func() int {
		st, err := node.Admin().Status(b.Context())
		if err != nil || st.Dead.Records > 0 {
			b.Fatalf("%v: %+v", err, st)
		}
		return int(st.Shards[0].Drain.Delivered)
	}
	run(nil, "drain", "pause")
	run(input, "push")
	want := delivered() + bytes.Count(input, []byte("\n"))
	run(nil, "drain", "resume")
	began := time.Now()
	err := node.Await("delivery", 10*time.Millisecond, launch.Timeout, func() bool { return delivered() >= want })
	if err != nil {
		b.Fatal(err)
	}
	return time.Since(began)
}
