package conformance

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"time"
)

// Report is the result of a run.
type Report struct {
	Passed, Skipped int
	Failures        []string // one line each: vector, request, got and want
}

// Err returns an error if any check failed, none passed, or strict is set and any was skipped.
func (r Report) Err(strict bool) error {
	switch {
	case len(r.Failures) > 0:
		return fmt.Errorf("conformance: %d of %d checks failed", len(r.Failures), r.Passed+len(r.Failures))
	case strict && r.Skipped > 0:
		return fmt.Errorf("conformance: %d checks were skipped", r.Skipped)
	case r.Passed == 0:
		return errors.New("conformance: nothing was checked")
	}
	return nil
}

func (r *Report) fail(v Vector, format string, args ...any) {
	r.Failures = append(r.Failures, v.Name+": "+fmt.Sprintf(format, args...))
}

// truncate shortens a long line for a report.
func truncate(s string) string {
	const limit = 200
	if len(s) > limit {
		return s[:limit] + "..."
	}
	return s
}

const (
	// maxAnswerBytes limits a line of the protocol. It fits the largest vector in hex.
	maxAnswerBytes = 1 << 20
	// answerTimeout is how long a codec may take for one line.
	answerTimeout = 10 * time.Second
)

// RunCodec starts a command and writes the request lines of all vectors in files to its stdin. The
// command must reply to each with one line on stdout. Failed checks go in the report; an error
// means that the command did not start or exited prematurely.
func RunCodec(ctx context.Context, files []string, name string, args ...string) (Report, error) {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Stderr = os.Stderr
	in, err := cmd.StdinPipe()
	if err != nil {
		return Report{}, fmt.Errorf("conformance: start the codec: %w", err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return Report{}, fmt.Errorf("conformance: start the codec: %w", err)
	}
	if err := cmd.Start(); err != nil {
		return Report{}, fmt.Errorf("conformance: start the codec: %w", err)
	}
	// Kill an unresponsive codec to unblock the read.
	watch := time.AfterFunc(answerTimeout, func() { _ = cmd.Process.Kill() })
	defer watch.Stop()
	report, err := drive(files, in, out, func() { watch.Reset(answerTimeout) })
	err = errors.Join(err, in.Close())
	if err != nil {
		_ = cmd.Process.Kill() // it may be waiting for input
	}
	if werr := cmd.Wait(); err == nil && werr != nil {
		err = fmt.Errorf("conformance: the codec failed: %w", werr)
	}
	return report, err
}

// drive runs all exchanges over a pair of pipes.
func drive(files []string, in io.Writer, out io.Reader, progress func()) (Report, error) {
	var r Report
	lines := bufio.NewScanner(out)
	lines.Buffer(make([]byte, 64<<10), maxAnswerBytes)
	for _, name := range files {
		vectors, err := Load(name)
		if err != nil {
			return r, err
		}
		for _, v := range vectors {
			for _, x := range v.Exchanges() {
				progress()
				if _, err := io.WriteString(in, x.Request+"\n"); err != nil {
					return r, fmt.Errorf("conformance: %s: write to the codec: %w", v.Name, err)
				}
				if !lines.Scan() {
					return r, fmt.Errorf("conformance: %s: the codec did not reply to %q: %w", v.Name,
						truncate(x.Request), scanErr(lines))
				}
				r.check(v, x, strings.TrimRight(lines.Text(), "\r"))
			}
		}
	}
	return r, nil
}

func scanErr(s *bufio.Scanner) error {
	if err := s.Err(); err != nil {
		return err
	}
	return io.EOF
}

func (r *Report) check(v Vector, x Exchange, got string) {
	switch got {
	case x.Want:
		r.Passed++
	case Skip:
		r.Skipped++
	default:
		r.fail(v, "sent %s, got %s, want %s", truncate(x.Request), truncate(got), truncate(x.Want))
	}
}

// ServeCodec writes the Go codec's reply to out for each line of in, until EOF.
func ServeCodec(in io.Reader, out io.Writer) error { return serveLines(in, out, Answer) }

func serveLines(in io.Reader, out io.Writer, answer func(string) string) error {
	lines := bufio.NewScanner(in)
	lines.Buffer(make([]byte, 64<<10), maxAnswerBytes)
	for lines.Scan() {
		if _, err := io.WriteString(out, answer(lines.Text())+"\n"); err != nil {
			return fmt.Errorf("conformance: answer: %w", err)
		}
	}
	if err := lines.Err(); err != nil {
		return fmt.Errorf("conformance: read a line: %w", err)
	}
	return nil
}
