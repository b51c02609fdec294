// Package outage measures how clients are affected when a weida server or cluster node is killed or
// stopped gracefully, and then restarted.
package outage

import (
	"context"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/weir-agent/weir/internal/test/launch"
	"github.com/weir-agent/weir/weida"
)

// The timeline of a run.
const (
	Bucket     = 100 * time.Millisecond // interval over which replies are counted
	stopAt     = 3 * time.Second
	startAt    = 8 * time.Second
	endAt      = 12 * time.Second
	requesters = 16
)

// Run holds the results of a run.
type Run struct {
	Name     string
	Answered []int64 // per Bucket
	Failed   int64
}

// server is a `weida serve --echo`.
type server struct {
	*launch.Process
	address string
}

// start starts a server at address, with the identity stored in dir.
func start(ctx context.Context, program, dir, address string) (*server, error) {
	p, err := launch.Start(exec.CommandContext(ctx, program, "serve", "--echo", "--identity", dir, address))
	if err != nil {
		return nil, err
	}
	address, err = p.AwaitLine(p.Log, "serving ")
	return &server{p, address}, err
}

// Measure runs two servers under load, stops one with signal, and restarts it.
func Measure(ctx context.Context, program, name string, signal syscall.Signal) (Run, error) {
	run := Run{Name: name, Answered: make([]int64, endAt/Bucket)}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	rt, err := weida.NewRuntime(weida.Options{})
	if err != nil {
		return run, err
	}
	defer func() { _ = rt.Shutdown() }() // does not affect the results
	r := rt.Requester(weida.ClientTLS{})
	var servers [2]*server
	var dirs [2]string
	for i := range servers {
		if dirs[i], err = os.MkdirTemp("", "weir-bench"); err != nil {
			return run, err
		}
		defer os.RemoveAll(dirs[i])
		if servers[i], err = start(ctx, program, dirs[i], "weida://127.0.0.1:0/echo"); err != nil {
			return run, err
		}
		if err := r.Connect(ctx, servers[i].address); err != nil {
			return run, err
		}
	}
	var failed atomic.Int64
	var load sync.WaitGroup
	begin := time.Now()
	for range requesters {
		load.Go(func() { sendRequests(ctx, r, begin, run.Answered, &failed) })
	}
	time.Sleep(stopAt)
	stop := servers[0].Stop
	if signal == syscall.SIGKILL {
		stop = servers[0].Kill
	}
	err = stop()
	time.Sleep(time.Until(begin.Add(startAt)))
	_, place, _ := strings.Cut(servers[0].address, "@")
	if err == nil {
		servers[0], err = start(ctx, program, dirs[0], "weida://"+place)
	}
	time.Sleep(time.Until(begin.Add(endAt)))
	cancel()
	load.Wait()
	run.Failed = failed.Load()
	for _, s := range servers {
		if s != nil {
			_ = s.Wait() // canceling ctx killed it
		}
	}
	return run, err
}

// sendRequests sends one request at a time until ctx is done.
func sendRequests(ctx context.Context, r *weida.Requester, begin time.Time, answered []int64, failed *atomic.Int64) {
	for ctx.Err() == nil {
		in, err := r.Request(ctx, weida.Meta{}, []byte("x"))
		if err == nil {
			_, err = in.Collect(10)
		}
		at := int(time.Since(begin) / Bucket)
		switch {
		case err != nil && ctx.Err() == nil:
			failed.Add(1)
		case err == nil && at < len(answered):
			atomic.AddInt64(&answered[at], 1)
		}
	}
}
