// Package secretfile reads the files that hold secrets, keys and certificates, as editors and shells
// save them. Its errors never include the contents.
package secretfile

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"time"
)

// maxBytes is the size of the largest file.
const maxBytes = 1 << 20

// BOM is the byte order mark of UTF-8.
const BOM = "\xef\xbb\xbf"

// ErrUTF16 is the error for text that is saved as UTF-16.
var ErrUTF16 = errors.New("is saved as UTF-16: save it as UTF-8")

// Clean returns text without a byte order mark, and with LF for CRLF.
func Clean(text []byte) ([]byte, error) {
	marked := bytes.HasPrefix(text, []byte("\xff\xfe")) || bytes.HasPrefix(text, []byte("\xfe\xff"))
	if marked || len(text) >= 4 && (text[0]|text[2] == 0 || text[1]|text[3] == 0) {
		return nil, ErrUTF16
	}
	return bytes.ReplaceAll(bytes.TrimPrefix(text, []byte(BOM)), []byte("\r\n"), []byte("\n")), nil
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
		return nil, fmt.Errorf("%s %w", f.Name(), err)
	}
	return text, nil
}

// CheckEncoding returns an error only if path is a regular file that Read refuses as UTF-16. A file may
// not exist yet, and a pipe can be read only once. Every command checks its configuration, so a file whose
// mount hangs passes: the status must still be able to report that.
func CheckEncoding(path string) error {
	if path == "" {
		return nil
	}
	result := make(chan error, 1)
	go func() { result <- checkEncoding(path) }()
	select {
	case err := <-result:
		return err
	case <-time.After(checkTimeout):
		return nil
	}
}

// checkTimeout is how long CheckEncoding waits for a file.
const checkTimeout = 2 * time.Second

func checkEncoding(path string) error {
	if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() {
		if _, err := Read(path); errors.Is(err, ErrUTF16) {
			return err
		}
	}
	return nil
}
