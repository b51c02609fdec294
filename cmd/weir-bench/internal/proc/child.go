package proc

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"

	"github.com/weir-agent/weir/internal/test/launch"
)

// Child is a child process that runs this binary and calls ServeParent. It is not safe for
// concurrent use.
type Child struct {
	*launch.Process
	name string
	in   io.WriteCloser
	out  *bufio.Reader
}

// StartChild runs this binary with args, which must make it call ServeParent, and decodes its first
// line into hello. The child inherits standard error.
func StartChild(ctx context.Context, hello any, args ...string) (*Child, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, fmt.Errorf("proc: %w", err)
	}
	cmd := exec.CommandContext(ctx, self, args...)
	cmd.Stderr = os.Stderr
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr); err != nil {
		return nil, fmt.Errorf("proc: %w", err)
	}
	c := &Child{name: args[0], in: in, out: bufio.NewReader(out)}
	if c.Process, err = launch.Start(cmd); err != nil {
		return nil, err
	}
	if err := c.read(hello); err != nil {
		return nil, errors.Join(fmt.Errorf("proc: %s failed to start: %w", args[0], err), c.Close())
	}
	return c, nil
}

func (c *Child) read(v any) error {
	line, err := c.out.ReadBytes('\n')
	if err != nil {
		return err
	}
	return json.Unmarshal(line, v)
}

// Call sends a line to the child and decodes its reply.
func (c *Child) Call(line string, reply any) error {
	_, err := io.WriteString(c.in, line+"\n")
	if err == nil {
		err = c.read(reply)
	}
	if err != nil {
		return fmt.Errorf("proc: call %s: %w", c.name, err)
	}
	return nil
}

// Close closes the child's input and waits for it to exit.
func (c *Child) Close() error { return errors.Join(c.in.Close(), c.Wait()) }

// ServeParent is the child's side of the protocol. It writes hello, then one reply per input line
// until EOF, each as a line of JSON.
func ServeParent(in io.Reader, out io.Writer, hello any, reply func(line string) any) error {
	enc := json.NewEncoder(out)
	if err := enc.Encode(hello); err != nil {
		return fmt.Errorf("proc: %w", err)
	}
	lines := bufio.NewScanner(in)
	for lines.Scan() {
		if err := enc.Encode(reply(lines.Text())); err != nil {
			return fmt.Errorf("proc: %w", err)
		}
	}
	return lines.Err()
}
