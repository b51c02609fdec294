package daemon

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"

	"github.com/weir-agent/weir/internal/storage/segment"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// The old key can be given up only when no active segment needs it.
func TestANewKeySealsTheActiveSegment(t *testing.T) {
	cfg := testConfig(t)
	cfg.WAB.Key.Env = "KEY"
	t.Setenv("KEY", strings.Repeat("00", segment.KeyBytes))
	d, err := New(Options{Config: cfg, Log: slog.New(slog.DiscardHandler), Level: new(slog.LevelVar)})
	if err != nil {
		t.Fatal(err)
	}
	push := func() string {
		ticket, err := d.storage.engine.Writable()[0].Append(record.Durable, []byte("record"))
		if err := errors.Join(err, ticket.Wait()); err != nil {
			t.Fatal(err)
		}
		address, _ := ticket.Coordinate(0)
		return address
	}
	before := push()
	err = d.keyStore.useKeys([][]byte{bytes.Repeat([]byte{1}, segment.KeyBytes), make([]byte, segment.KeyBytes)})
	if err != nil || push() == before {
		t.Errorf("%s is still active; error: %v", before, err)
	}
	stopped, stop := context.WithCancel(t.Context())
	stop()
	if err := d.Run(stopped); err != nil {
		t.Fatal(err)
	}
	if err := d.storage.engine.Seal(); !errors.Is(err, wab.ErrClosed) {
		t.Errorf("sealing a closed log: %v", err)
	}
}
