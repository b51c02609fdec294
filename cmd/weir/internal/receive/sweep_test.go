package receive

import (
	"bytes"
	"context"
	"testing"

	"github.com/weir-agent/weir/internal/test/sweeptest"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab/vfs"
)

func TestStoreReportsEveryFailure(t *testing.T) {
	torn := vfstest.NewDisk()
	sweeptest.Write(t, torn, fileName, `{"payload":"old"}`+"\n"+`{"payload":"a line that is torn`)
	for _, start := range []*vfstest.Disk{nil, torn} {
		for _, items := range [][]item{nil, {{payload: []byte("new")}}} {
			disk := sweeptest.Sweep{Start: start, Step: func(fsys vfs.FS) error {
				s, err := openStore(fsys, fileName)
				if err != nil {
					return err
				}
				defer s.close()
				return s.add(context.Background(), push{items: items})
			}}.Run(t)
			if text, _ := disk.Bytes(fileName); bytes.Contains(text, []byte("torn")) {
				t.Errorf("the file holds %q", text)
			}
		}
	}
}
