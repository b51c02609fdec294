package wab_test

import (
	"bytes"
	"strings"
	"testing"

	"github.com/weir-agent/weir/internal/storage/segment"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// Records of one byte fill several segments to the brim, so a size that is counted short shows.
func TestEverySourceSurvivesAPowerCut(t *testing.T) {
	disk := vfstest.NewDisk()
	log, err := wab.Open("", wab.Options{FS: disk, SegmentBytes: wab.MinSegmentBytes, WideSources: true})
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	s, want := log.Shards()[0], 0
	for n := range 256 {
		from, payloads := record.Source(n), make([][]byte, 100)
		for i := range payloads {
			payloads[i] = []byte{byte(n)}
		}
		if n == 200 {
			payloads[0] = bytes.Repeat(payloads[0], record.MaxBytes)
		}
		ticket, err := s.AppendFrom(from, record.Durable, payloads...)
		if err != nil || ticket.Wait() != nil {
			t.Fatal(err, ticket.Wait())
		}
		by := wab.Numbering{Writer: wab.NewWriter("", "w"), First: uint64(100*n + 1), Value: strings.Repeat("v", n%2)}
		receipt, err := s.AppendNumbered(by, from, record.Durable, payloads...)
		if err != nil || receipt.Wait() != nil {
			t.Fatal(err, receipt.Wait())
		}
		want += 2 * len(payloads)
	}
	image := disk.Image(vfstest.Choice{Keep: vfstest.KeepNone})
	for _, name := range image.Names() {
		b, _ := image.Bytes(name)
		if h, _, err := segment.ParseHeader(b); err == nil && !h.Progress {
			t.Errorf("%s has a version that earlier releases would misread", name)
		}
	}
	read, _, err := Reopen(image, wab.Options{})
	if err != nil || len(read) != want {
		t.Fatalf("%d of %d records: %v", len(read), want, err)
	}
	for _, r := range read {
		if n := len(r.Payload); r.Source != record.Source(r.Payload[0]) || n != 1 && n != record.MaxBytes {
			t.Fatalf("a record of source %d has %d bytes and source %d", r.Payload[0], n, r.Source)
		}
	}
}

func TestWideSourcesNeedTheirOption(t *testing.T) {
	log, err := wab.Open("", wab.Options{FS: vfstest.NewDisk(), SegmentBytes: wab.MinSegmentBytes, Sources: true})
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	if _, err := log.Shards()[0].AppendFrom(record.MaxSource+1, record.Durable, []byte("x")); err == nil {
		t.Error("a segment of version 2 took a wide source")
	}
}
