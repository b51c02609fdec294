//go:build unix

package spool_test

import (
	"errors"
	"os"
	"testing"

	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/spool"
)

func TestAnOpenThatIsRefusedChangesNoPermission(t *testing.T) {
	inBubble(t, func(t *testing.T, dir string) {
		open(t, dir, new(receiver), spool.Options{})
		must(t, os.Chmod(dir, 0o777))
		_, refusal := spool.Open(dir, sinks.Func(new(receiver).send), spool.Options{})
		info, err := os.Stat(dir)
		must(t, err)
		if !errors.Is(refusal, spool.ErrLocked) || info.Mode().Perm() != 0o777 {
			t.Errorf("the mode is %v after %v", info.Mode(), refusal)
		}
	})
}
