package filesink

import (
	"strings"
	"testing"
	"testing/synctest"

	"github.com/weir-agent/weir/internal/test/lyingfs"
	"github.com/weir-agent/weir/internal/test/vfstest"
)

func TestWrongAttributesMultiplyNoLine(t *testing.T) {
	const batches = 3
	var want strings.Builder
	for _, r := range numbered(0, 2*batches).Records {
		want.WriteString(string(r.Payload) + "\n")
	}
	for _, lie := range lyingfs.All() {
		t.Run(string(lie), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				disk := vfstest.NewDisk()
				lying := lyingfs.New(disk, lie)
				for run := range batches { // each run resends the batches of the earlier ones
					s := mustNew(t, Options{FS: lying, journalFS: lying, Path: "out", Format: FormatLines})
					for record := range 2 * (run + 1) {
						deliverRange(t, s, record, record+1)
					}
					if err := s.Close(); err != nil {
						t.Fatal(err)
					}
				}
				if got, err := disk.Bytes("out"); string(got) != want.String() || err != nil {
					t.Errorf("got %d bytes and %v, want %d bytes; the files are %q", len(got), err, want.Len(),
						disk.Names())
				}
			})
		})
	}
}
