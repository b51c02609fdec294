package filesource

import (
	"fmt"
	"testing"
	"time"
)

// BenchmarkScan measures one scan of 1,000 idle files.
func BenchmarkScan(b *testing.B) {
	r := newRig(b, Options{Paths: []string{"*.log"}})
	for i := range 1000 {
		r.write(fmt.Sprintf("%d.log", i), "line\n")
		r.write(fmt.Sprintf("%d.log.1", i), "line\n")
	}
	s, err := New(r.set, r.recorder)
	if err != nil {
		b.Fatal(err)
	}
	defer s.stop()
	poll(s, time.Now())
	for b.Loop() {
		s.scan(time.Now())
	}
}
