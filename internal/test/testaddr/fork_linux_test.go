package testaddr

import (
	"context"
	"net"
	"os/exec"
	"sync"
	"testing"
)

// A child has a copy of each socket until it has started its program.
func TestAReservedPortIsFreeWhileOtherTestsStartPrograms(t *testing.T) {
	ctx, stop := context.WithCancel(t.Context())
	var starting sync.WaitGroup
	defer starting.Wait()
	defer stop()
	for range 4 {
		starting.Go(func() {
			for ctx.Err() == nil {
				_ = exec.Command("true").Run() // only the start counts
			}
		})
	}
	for range 500 {
		address := Reserve(t)
		l, err := net.Listen("tcp", address)
		if err != nil {
			t.Fatalf("a reserved port is in use: %v", err)
		}
		l.Close()
	}
}
