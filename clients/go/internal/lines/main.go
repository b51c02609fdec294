// Command lines connects the Go client to the conformance runner. It runs the client against an
// in-process server and reports, in the runner's line protocol, what the client sends and how it
// interprets the replies.
package main

import (
	"bufio"
	"fmt"
	"io"
	"os"
)

// maxLineBytes fits the runner's longest line: a whole frame in hex.
const maxLineBytes = 40 << 20

func main() {
	if err := serve(os.Stdin, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// serve writes a reply to out for each line of in, until EOF.
func serve(in io.Reader, out io.Writer) error {
	s, err := newServer()
	if err != nil {
		return err
	}
	defer s.close()
	lines := bufio.NewScanner(in)
	lines.Buffer(make([]byte, 64<<10), maxLineBytes)
	for lines.Scan() {
		if _, err := fmt.Fprintln(out, s.answer(lines.Text())); err != nil {
			return fmt.Errorf("lines: answer: %w", err)
		}
	}
	return lines.Err()
}
