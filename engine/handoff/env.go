package handoff

import (
	"context"
	"crypto/rand"
	"encoding/base32"
	"encoding/binary"
	"io"
	"strings"
	"sync"
	"time"

	"github.com/weir-agent/weir/internal/base/turn"
)

// env starts the hand-off's goroutines, makes them wait, and draws their random values, so that a simulation can repeat
// a run exactly. The zero value leaves all of that to Go. It is safe for concurrent use.
type env struct {
	turns  turn.Scheduler
	random io.Reader
}

func (e env) start(group *sync.WaitGroup, f func()) { e.turns.Go(group, func(turn.Turn) { f() }) }

// block calls wait, which must do nothing but wait.
func (e env) block(wait func()) {
	own := e.turns.Join()
	wait()
	own.Wait()
}

// sleep reports whether ctx is still live.
func (e env) sleep(ctx context.Context, d time.Duration) bool { return e.turns.Join().Sleep(ctx, d) }

// await waits for a signal or for the end of a pause. It returns false once stop is closed.
func (e env) await(stop, wake <-chan struct{}, pause time.Duration) bool {
	return e.turns.Join().Await(stop, wake, time.After(pause))
}

func (e env) draw() (bits [8]byte) {
	source := e.random
	if source == nil {
		source = rand.Reader
	}
	_, _ = io.ReadFull(source, bits[:]) // Neither source fails.
	return bits
}

// token returns 60 random bits.
func (e env) token() string {
	bits := e.draw()
	return strings.ToLower(base32.StdEncoding.EncodeToString(bits[:])[:12])
}

// below returns a random number from 0 to n-1.
func (e env) below(n int) int {
	bits := e.draw()
	return int(binary.LittleEndian.Uint64(bits[:]) % uint64(n))
}

// jitter returns a random part of d.
func (e env) jitter(d time.Duration) time.Duration {
	const steps = 1 << 16
	return d / steps * time.Duration(e.below(steps))
}

func signal(to chan<- struct{}) {
	select {
	case to <- struct{}{}:
	default:
	}
}

// clearSignal takes a signal if there is one.
func clearSignal(from <-chan struct{}) { _ = isClosed(from) }

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
