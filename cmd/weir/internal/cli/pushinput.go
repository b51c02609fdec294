package cli

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
)

// input yields the records of a push. Between keep and release, it can start again.
type input struct {
	source   io.Reader
	newSplit func() (bufio.SplitFunc, error)
	// interrupted reports whether a signal has ended the source.
	interrupted func() bool
	lines       *bufio.Scanner
	failed      error // why a record without a delimiter was dropped
	cut         bool  // the current record has no delimiter, so its writer may not have finished it
	again       bool  // next yields the current record once more
	indentation indentation

	file  *os.File // source, if it is a regular file
	start int64    // where file was at first
	// Any other source is copied to spool. A failure of that matters only if the copy is needed.
	spool    *os.File
	spooling bool
	spoolErr error
}

// scan starts to read records from r.
func (in *input) scan(r io.Reader) error {
	split, err := in.newSplit()
	if err != nil {
		return err
	}
	in.lines = bufio.NewScanner(r)
	in.lines.Buffer(make([]byte, 0, 64<<10), maxLineInput)
	in.lines.Split(func(data []byte, atEOF bool) (int, []byte, error) {
		advance, token, err := split(data, atEOF)
		if len(token) > maxLine {
			return 0, nil, bufio.ErrTooLong
		}
		in.cut = atEOF && advance == len(data)
		return advance, token, err
	})
	in.again = false
	in.indentation.lines = 0
	return nil
}

// Read reads from the source.
func (in *input) Read(p []byte) (int, error) {
	n, err := in.source.Read(p)
	if in.spooling && in.spoolErr == nil {
		_, in.spoolErr = in.spool.Write(p[:n])
	}
	return n, err
}

// next moves to the next record that is not empty, and reports whether there is one.
func (in *input) next() bool {
	if in.again {
		in.again = false
		return true
	}
	for in.lines.Scan() {
		if len(in.record()) > 0 {
			in.indentation.observe(in.record())
			return !in.cut || in.endIsGenuine()
		}
	}
	return false
}

// endIsGenuine reports whether the input has ended because it is complete. Otherwise its last record, which has
// no delimiter, is only the start of one.
func (in *input) endIsGenuine() bool {
	if in.lines.Err() == nil && in.interrupted() {
		in.failed = errors.New("interrupted before the end of the input")
	}
	return in.err() == nil
}

// record returns the current record, which is valid until next.
func (in *input) record() []byte { return in.lines.Bytes() }

func (in *input) err() error {
	if errors.Is(in.lines.Err(), bufio.ErrTooLong) {
		return fmt.Errorf("the next record is longer than %d bytes, so it and the rest were not sent", maxLine)
	}
	return cmp.Or(in.lines.Err(), in.failed)
}

// keep prepares for rewind, before the first record is read.
func (in *input) keep() {
	if f, ok := in.source.(*os.File); ok {
		info, statErr := f.Stat()
		start, seekErr := f.Seek(0, io.SeekCurrent)
		if errors.Join(statErr, seekErr) == nil && info.Mode().IsRegular() {
			in.file, in.start = f, start
			return
		}
	}
	in.spooling = true
	in.spool, in.spoolErr = os.CreateTemp("", "weir-push-")
	if in.spoolErr == nil {
		in.spoolErr = os.Remove(in.spool.Name())
	}
}

// rewind starts again at the first record. It works once.
func (in *input) rewind() error {
	// A source that has failed may next report its end, which would make a cut record look whole.
	if err := in.err(); err != nil && !errors.Is(in.lines.Err(), bufio.ErrTooLong) {
		return err
	}
	if in.file != nil {
		if _, err := in.file.Seek(in.start, io.SeekStart); err != nil {
			return err
		}
		return in.scan(in.file)
	}
	if in.spoolErr != nil {
		return fmt.Errorf("keep a copy of standard input: %w: use --file, or set TMPDIR", in.spoolErr)
	}
	if _, err := in.spool.Seek(0, io.SeekStart); err != nil {
		return err
	}
	return in.scan(io.MultiReader(in.spool, in.source))
}

// release drops the copy. After rewind, the input must not be read any more.
func (in *input) release() {
	if in.spool != nil {
		in.spool.Close() // it has no name
	}
	in.spool, in.spooling = nil, false
}
