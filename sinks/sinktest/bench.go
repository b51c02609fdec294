package sinktest

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/test/sampledata"
	"github.com/weir-agent/weir/sinks"
)

// A benchmark batch has benchRecords records of benchBytes bytes. BenchCallers batches are in
// flight at a time, matching the drain's default.
const (
	benchRecords = 1000
	benchBytes   = 256
	BenchCallers = 4
)

var benchPayloads = sync.OnceValue(func() (all []string) {
	for _, event := range sampledata.Events(benchRecords, benchBytes) {
		all = append(all, string(event))
	}
	return all
})

// BenchBatch returns the n-th batch of a benchmark.
func BenchBatch(n int) sinks.Batch {
	return BatchAt(n*benchRecords, benchPayloads()...)
}

// Bench benchmarks a sink whose server accepts every record.
func Bench(b *testing.B, s sinks.Sink) {
	InParallel(b, func(n int) error {
		for i, o := range s.Deliver(b.Context(), BenchBatch(n)) {
			if o.Verdict != sinks.Delivered {
				return fmt.Errorf("record %d: %+v", i, o)
			}
		}
		return nil
	})
}

// InParallel calls deliver once per iteration with the batch number, from BenchCallers goroutines.
// It reports records and megabytes per second.
func InParallel(b *testing.B, deliver func(n int) error) {
	jobs := make(chan int)
	var wg sync.WaitGroup
	for range BenchCallers {
		wg.Go(func() {
			for n := range jobs {
				if err := deliver(n); err != nil {
					b.Error(err)
				}
			}
		})
	}
	n, began := 0, time.Now()
	for b.Loop() {
		n++
		jobs <- n
	}
	close(jobs)
	wg.Wait()
	records := float64(n*benchRecords) / time.Since(began).Seconds()
	b.ReportMetric(records, "records/s")
	b.ReportMetric(records*benchBytes/1e6, "MB/s")
}
