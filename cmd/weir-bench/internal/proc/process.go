package proc

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"time"
)

// Process is a child process in its own process group. Ctrl-C does not reach it, so the caller must
// stop it.
type Process struct {
	cmd    *exec.Cmd
	exited chan error
}

const (
	startTimeout = 30 * time.Second
	startPoll    = 5 * time.Millisecond
	// stopTimeout is how long a process has to exit after SIGTERM.
	stopTimeout = time.Minute
)

// newProcess prepares a process without starting it.
func newProcess(ctx context.Context, errOut io.Writer, line ...string) *Process {
	p := &Process{exec.CommandContext(ctx, line[0], line[1:]...), make(chan error, 1)}
	p.cmd.Stderr = errOut
	p.cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	return p
}

func (p *Process) start() error {
	if err := p.cmd.Start(); err != nil {
		return fmt.Errorf("proc: %w", err)
	}
	go func() { p.exited <- p.cmd.Wait() }()
	return nil
}

// StartServer runs a program and waits until it accepts connections at address. Its output goes to
// a file in dir.
func StartServer(ctx context.Context, dir, network, address string, line ...string) (*Process, error) {
	log, err := os.Create(filepath.Join(dir, filepath.Base(line[0])+".log"))
	if err != nil {
		return nil, fmt.Errorf("proc: %w", err)
	}
	defer log.Close() // the child has its own descriptor
	p := newProcess(ctx, log, line...)
	p.cmd.Stdout = log
	if err := p.start(); err != nil {
		return nil, err
	}
	for until := time.Now().Add(startTimeout); time.Now().Before(until); time.Sleep(startPoll) {
		if nc, err := net.Dial(network, address); err == nil {
			return p, nc.Close()
		}
		select {
		case err := <-p.exited:
			text, _ := os.ReadFile(log.Name()) // best effort; only adds detail to err
			return nil, fmt.Errorf("proc: %s exited: %w\n%s", line[0], err, text)
		default:
		}
	}
	return nil, errors.Join(fmt.Errorf("proc: %s is not accepting connections on %s", line[0], address), p.Stop())
}

// StartSelf runs this binary with args, under the wrapper command if there is one.
func StartSelf(ctx context.Context, wrapper []string, errOut io.Writer, args ...string) (*Process, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, fmt.Errorf("proc: %w", err)
	}
	p := newProcess(ctx, errOut, slices.Concat(wrapper, []string{self}, args)...)
	return p, p.start()
}

// StartBroker runs the weida binary as a broker and waits until it is ready. It returns the first
// line of output, which is a queue's address if the broker has any queues.
func StartBroker(ctx context.Context, wrapper []string, errOut io.Writer, weida, config string) (
	p *Process, line string, err error,
) {
	p = newProcess(ctx, errOut, append(slices.Clone(wrapper), weida, "broker", "run", "--config", config)...)
	out, err := p.cmd.StdoutPipe()
	if err != nil {
		return nil, "", fmt.Errorf("proc: %w", err)
	}
	if err := p.start(); err != nil {
		return nil, "", err
	}
	line, err = bufio.NewReader(out).ReadString('\n')
	if err != nil {
		return nil, "", fmt.Errorf("proc: the broker failed to start: %w", errors.Join(err, p.Stop()))
	}
	return p, line, nil
}

// PID returns the process id.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Signal sends the process a signal.
func (p *Process) Signal(s os.Signal) error {
	if err := p.cmd.Process.Signal(s); err != nil {
		return fmt.Errorf("proc: %w", err)
	}
	return nil
}

// Kill sends SIGKILL and waits for the process to exit. It fails if the process had already exited.
func (p *Process) Kill() error {
	if err := p.Signal(syscall.SIGKILL); err != nil {
		return err
	}
	err := <-p.exited
	if e, ok := errors.AsType[*exec.ExitError](err); ok {
		if status, ok := e.Sys().(syscall.WaitStatus); ok && status.Signal() == syscall.SIGKILL {
			return nil
		}
	}
	return fmt.Errorf("proc: %s exited unexpectedly: %w", p.cmd.Args, err)
}

// Stop sends SIGTERM and waits for the process to exit.
func (p *Process) Stop() error {
	if err := p.Signal(syscall.SIGTERM); err != nil {
		return err
	}
	select {
	case err := <-p.exited:
		if err != nil {
			return fmt.Errorf("proc: stop %s: %w", p.cmd.Args, err)
		}
		return nil
	case <-time.After(stopTimeout):
		return errors.Join(fmt.Errorf("proc: %s did not exit after SIGTERM", p.cmd.Args), p.Kill())
	}
}
