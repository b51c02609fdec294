package cli

import (
	"bytes"
	"errors"
	"io"
	"runtime"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// all reads every message of an input.
func all(t *testing.T, in string, f framing, maxBytes int) ([]string, error) {
	t.Helper()
	r := newFrameReader(strings.NewReader(in), f, maxBytes)
	var got []string
	for {
		m, err := r.Next()
		if err != nil {
			return got, err
		}
		got = append(got, string(m))
	}
}

func TestReader(t *testing.T) {
	long := strings.Repeat("x", 100<<10) // more than the buffer
	for _, tt := range []struct {
		name    string
		in      string
		framing framing
		max     int
		want    []string
		err     error
	}{
		{"nothing", "", lineFraming, 9, nil, io.EOF},
		{"lines", "a\n\nb\n", lineFraming, 9, []string{"a", "", "b"}, io.EOF},
		{"a last line without a newline", "a\nb", lineFraming, 9, []string{"a", "b"}, io.EOF},
		{"only the newline is stripped", "a\r\n", lineFraming, 9, []string{"a\r"}, io.EOF},
		{"a long line", long + "\n", lineFraming, len(long), []string{long}, io.EOF},
		{"a line at the bound", "123456789\n", lineFraming, 9, []string{"123456789"}, io.EOF},
		{"a line over the bound", "1234567890\n", lineFraming, 9, nil, errTooLong},
		{"nul", "a\nb\x00\x00", nulFraming, 9, []string{"a\nb", ""}, io.EOF},
		{"lengths", "\x00\x00\x00\x02\n\x00\x00\x00\x00\x00", lengthFraming, 9, []string{"\n\x00", ""}, io.EOF},
		{"a length over the bound", "\x00\x00\x00\x0a", lengthFraming, 9, nil, errTooLong},
		{"cut within a length", "\x00\x00\x00", lengthFraming, 9, nil, io.ErrUnexpectedEOF},
		{"cut within a message", "\x00\x00\x00\x02x", lengthFraming, 9, nil, io.ErrUnexpectedEOF},
		{"cut before a message", "\x00\x00\x00\x02", lengthFraming, 9, nil, io.ErrUnexpectedEOF},
		{"raw", "a\nb\x00", rawFraming, 9, []string{"a\nb\x00"}, io.EOF},
		{"raw and empty", "", rawFraming, 9, []string{""}, io.EOF},
		{"raw over the bound", "1234567890", rawFraming, 9, nil, errTooLong},
	} {
		t.Run(tt.name, func(t *testing.T) {
			got, err := all(t, tt.in, tt.framing, tt.max)
			if !slices.Equal(got, tt.want) || !errors.Is(err, tt.err) {
				t.Errorf("got %q, %v, want %q, %v", got, err, tt.want, tt.err)
			}
		})
	}
}

// A huge length prefix does not cause a huge allocation.
func TestLengthPrefixIsNotTrusted(t *testing.T) {
	r := newFrameReader(strings.NewReader("\x3f\xff\xff\xffx"), lengthFraming, 1<<30)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	if _, err := r.Next(); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("got %v", err)
	}
	runtime.ReadMemStats(&after)
	if took := after.TotalAlloc - before.TotalAlloc; took > 1<<20 {
		t.Errorf("allocated %d bytes, want at most 1 MiB", took)
	}
}

func TestParse(t *testing.T) {
	for f := lineFraming; f <= rawFraming; f++ {
		if got, err := parseFraming(f.String()); got != f || err != nil {
			t.Errorf("%v: got %v, %v", f, got, err)
		}
	}
	if _, err := parseFraming("lines"); err == nil || !strings.Contains(err.Error(), framingChoices) {
		t.Errorf("got %v, want the names", err)
	}
}

// Messages survive a round trip unless they contain the delimiter, in which case the writer counts
// them.
func TestRoundTrip(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		f := framing(rapid.IntRange(int(lineFraming), int(lengthFraming)).Draw(t, "framing"))
		want := rapid.SliceOf(rapid.SliceOf(rapid.Byte())).Draw(t, "messages")
		var b bytes.Buffer
		w := newFrameWriter(&b, f)
		ambiguous := 0
		for _, m := range want {
			if f == lineFraming && bytes.IndexByte(m, '\n') >= 0 || f == nulFraming && bytes.IndexByte(m, 0) >= 0 {
				ambiguous++
			}
			if err := w.Write(m); err != nil {
				t.Fatal(err)
			}
		}
		if err := w.Flush(); err != nil {
			t.Fatal(err)
		}
		if w.Ambiguous() != ambiguous {
			t.Fatalf("got %d ambiguous messages, want %d", w.Ambiguous(), ambiguous)
		}
		if ambiguous > 0 {
			return
		}
		r := newFrameReader(&b, f, 1<<20)
		for _, m := range want {
			if got, err := r.Next(); !bytes.Equal(got, m) || err != nil {
				t.Fatalf("got %q, %v, want %q", got, err, m)
			}
		}
		if m, err := r.Next(); !errors.Is(err, io.EOF) {
			t.Fatalf("got %q, %v after the last message, want EOF", m, err)
		}
	})
}

// failing fails every write.
type failing struct{}

func (failing) Write([]byte) (int, error) { return 0, io.ErrClosedPipe }

func TestWriterReturnsErrors(t *testing.T) {
	w := newFrameWriter(failing{}, rawFraming)
	if err := w.Write(make([]byte, 100<<10)); !errors.Is(err, io.ErrClosedPipe) {
		t.Errorf("got %v", err)
	}
	w = newFrameWriter(failing{}, lineFraming)
	if err := errors.Join(w.Write([]byte("x")), w.Flush()); !errors.Is(err, io.ErrClosedPipe) {
		t.Errorf("got %v", err)
	}
	if _, err := newFrameWriter(failing{}, rawFraming).Copy(strings.NewReader("x")); !errors.Is(err, io.ErrClosedPipe) {
		t.Errorf("got %v", err)
	}
}
