package handoff

import (
	"errors"
	"math/big"
	"syscall"
	"testing"

	"github.com/weir-agent/weir/internal/test/vfstest"
)

// The copier needs the error to warn that a restart may deliver the backlog twice.
func TestAMarkerThatCannotBeWrittenIsAnError(t *testing.T) {
	disk := vfstest.NewInjector(vfstest.NewDisk())
	disk.Add(vfstest.Fault{Kinds: vfstest.Create, Sticky: true, Err: syscall.ENOSPC})
	m := marker{backlog: "backlog", sources: big.NewInt(1)}
	if err := m.write(disk); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("got %v", err)
	}
}
