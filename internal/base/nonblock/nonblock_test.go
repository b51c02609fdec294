package nonblock

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestAReadThatHangsGivesTheLastResultUntilItReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var v Value[int]
		disk := make(chan int, 1)
		want := func(result int, isCurrent bool) {
			t.Helper()
			if got, current := v.Get(func() int { return <-disk }); got != result || current != isCurrent {
				t.Fatalf("got %d, %t; want %d, %t", got, current, result, isCurrent)
			}
		}
		disk <- 1
		want(1, true)
		begun := time.Now()
		for range 100 {
			want(1, false)
		}
		if waited := time.Since(begun); waited != readWait {
			t.Errorf("the callers waited %v in all", waited)
		}
		disk <- 2
		synctest.Wait()
		disk <- 3
		want(3, true)
	})
}

func TestAnOutputThatHangsStopsNoCallerAndLosesNoLine(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const lines = 100
		in, out := io.Pipe()
		log, flush := Logger(slog.New(slog.NewTextHandler(out, nil)))
		begun := time.Now()
		for i := range lines {
			log.With("line", i).Info("")
		}
		if waited := time.Since(begun); waited != logWait {
			t.Errorf("the callers waited %v in all", waited)
		}
		go func() {
			flush()
			out.Close()
		}()
		written := bufio.NewScanner(in)
		for i := range lines {
			if !written.Scan() || !strings.HasSuffix(written.Text(), fmt.Sprint("line=", i)) {
				t.Fatalf("line %d is %q", i, written.Text())
			}
		}
	})
}

func TestAReadThatIsAlwaysSlowBecomesCurrent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var v Value[int]
		const slow = 2 * time.Second
		for i, c := range []struct {
			takes     time.Duration
			isCurrent bool
		}{{slow, false}, {slow, false}, {slow, true}, {slow, true}, {time.Hour, false}, {0, true}, {slow, false}} {
			_, isCurrent := v.Get(func() int {
				time.Sleep(c.takes)
				return i
			})
			if isCurrent != c.isCurrent {
				t.Errorf("read %d is current: %t", i, isCurrent)
			}
			time.Sleep(c.takes)
		}
	})
}

// gatedWriter blocks until its gate is closed.
type gatedWriter struct {
	io.Writer
	gate chan struct{}
}

func (w gatedWriter) Write(line []byte) (int, error) {
	<-w.gate
	return w.Writer.Write(line)
}

func TestALossyLoggerNeverWaitsLongAndCountsWhatItDrops(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var text bytes.Buffer
		out := gatedWriter{&text, make(chan struct{})}
		log, flush := LossyLogger(slog.New(slog.NewTextHandler(out, nil)))
		began := time.Now()
		for range maxQueuedLines + 7 {
			log.Info("line")
		}
		flush()
		if took := time.Since(began); took != logWait+flushWait {
			t.Errorf("the caller has waited for %v", took)
		}
		close(out.gate)
		flush()
		if strings.Count(text.String(), "msg=line") != maxQueuedLines || strings.Count(text.String(), "lines=7\n") != 1 {
			t.Errorf("got %.500s", text.String())
		}
	})
}
