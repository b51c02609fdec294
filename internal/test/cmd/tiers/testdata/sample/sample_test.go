// Package sample has a test of each kind that the tiers tell apart.
package sample

import (
	"testing"

	"github.com/weir-agent/weir/internal/test/testtier"
)

func TestQuick(*testing.T) {}

func TestExtended(t *testing.T) { testtier.Extended(t) }

func TestFull(t *testing.T) { testtier.Full(t) }

func TestFullAndPromised(t *testing.T) { testtier.Full(t) }

func TestInPart(t *testing.T) {
	t.Run("quick", func(*testing.T) {})
	t.Run("slow (a|b)/c", func(t *testing.T) { testtier.Full(t) })
}

func TestSkipped(t *testing.T) { t.Skip("always") }

func TestSubtestsSkipped(t *testing.T) {
	t.Run("group", func(t *testing.T) {
		t.Run("row", func(t *testing.T) {
			t.Parallel()
			t.Skip("always")
		})
	})
}
