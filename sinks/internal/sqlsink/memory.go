package sqlsink

import (
	"context"
	"fmt"

	"github.com/weir-agent/weir/internal/format/opening"
	"github.com/weir-agent/weir/sinks"
)

// ReserveMemory waits until the long records of b may be split into columns. Their values are copied several times
// on the way to the server. Call it before taking a connection, for which the holder of the memory may be waiting.
func ReserveMemory(ctx context.Context, b sinks.Batch, columns map[string]string) error {
	const longBytes, copies = 1 << 20, 3
	if len(columns) == 0 {
		return nil
	}
	size := 0
	for i := range b.Records {
		if n := len(b.Records[i].Payload); n >= longBytes {
			size += n
		}
	}
	if err := opening.ReserveIn(ctx)(copies * min(size, maxValuesBytes)); err != nil {
		return fmt.Errorf("wait for the memory that other large records use: %w", err)
	}
	return nil
}
