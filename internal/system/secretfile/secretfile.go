// Package secretfile reads the files that hold secrets, keys and certificates, as editors and shells
// save them. Its errors never include the contents.
package secretfile

import (
	"bytes"
	"fmt"
	"io"
	"os"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// maxBytes is the size of the largest file.
const maxBytes = 1 << 20

// Clean returns text without a byte order mark, and with LF for CRLF. If the mark says UTF-16, the result is UTF-8.
func Clean(text []byte) ([]byte, error) {
	text, _, err := transform.Bytes(unicode.BOMOverride(transform.Nop), text)
	return bytes.ReplaceAll(text, []byte("\r\n"), []byte("\n")), err
}

// Read returns the cleaned contents of a file of at most 1 MiB.
func Read(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close() // read-only
	return ReadOpen(f)
}

// ReadOpen is like Read for a file that is open.
func ReadOpen(f *os.File) ([]byte, error) {
	text, err := io.ReadAll(io.LimitReader(f, maxBytes+1))
	if err != nil {
		return nil, err
	}
	if len(text) > maxBytes {
		return nil, fmt.Errorf("%s is larger than 1 MiB", f.Name())
	}
	if text, err = Clean(text); err != nil {
		return nil, fmt.Errorf("%s: %w", f.Name(), err)
	}
	return text, nil
}
