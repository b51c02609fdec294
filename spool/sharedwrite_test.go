package spool

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/weir-agent/weir/internal/test/sweeptest"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab"
)

func TestPushesThatShareAWriteAreDurableEvenIfTheySpanSegments(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := vfstest.NewDisk()
		log, err := wab.Open("", wab.Options{FS: disk, SegmentBytes: wab.MinSegmentBytes})
		if err != nil {
			t.Fatal(err)
		}
		defer log.Close()
		var pushes []*push
		for i := range 3 {
			payload := fmt.Append(nil, "record ", i, strings.Repeat("x", wab.MinSegmentBytes/2))
			pushes = append(pushes, &push{payloads: [][]byte{payload}, result: make(chan error, 1)})
		}
		w := &writer{shard: log.Shards()[0]}
		w.write(pushes)

		afterPowerCut := disk.Image(vfstest.Choice{Keep: vfstest.KeepNone})
		for i, p := range pushes {
			if err := <-p.result; err != nil {
				t.Fatal(err)
			}
			if sweeptest.Holds(string(p.payloads[0]))(afterPowerCut) != nil {
				t.Errorf("push %d has succeeded, but is not durable", i)
			}
		}
	})
}
