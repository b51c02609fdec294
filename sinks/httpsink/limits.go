package httpsink

import (
	"bytes"
	"fmt"

	"github.com/weir-agent/weir/sinks/internal/jsonscan"
	"github.com/weir-agent/weir/wab/record"
)

const (
	// maxRenderedBytes limits what a template or a preset makes of one record. JSON escapes can make a record six
	// times as long, and a template can repeat it.
	maxRenderedBytes = 2*record.MaxBytes + 1<<20
	// maxParsedBytes limits the memory for a template's .JSON.
	maxParsedBytes = 128 << 20
)

var (
	errRenderedTooLarge = fmt.Errorf("the record would be larger than %d MiB in the request", maxRenderedBytes>>20)
	errParsedTooLarge   = fmt.Errorf("the record has so many values that .JSON would be larger than %d MiB: use .Payload",
		maxParsedBytes>>20)
)

// fitsAsString reports whether text is short enough as a JSON string.
func fitsAsString[T string | []byte](text T) bool {
	return len(text) < maxRenderedBytes/len(`\u0000`) || jsonscan.MaxStringBytes(text) <= maxRenderedBytes
}

// parsedBytes estimates the memory that encoding/json needs for the maps and slices of a document.
func parsedBytes(document []byte) int64 {
	const ofObject, ofElement = 350, 64
	count := func(c string) int64 { return int64(bytes.Count(document, []byte(c))) }
	return ofObject*count("{") + ofElement*(count(",")+count("["))
}

// limited returns a template's escape function that fails before its result can be too large.
func limited(escape func(...any) string) func(...any) (string, error) {
	return func(args ...any) (string, error) {
		const sampleBytes = 64 << 10
		size := 0
		for text := fmt.Sprint(args...); len(text) > sampleBytes; text = text[sampleBytes:] {
			size += len(escape(text[:sampleBytes]))
			if size > maxRenderedBytes {
				return "", errRenderedTooLarge
			}
		}
		return escape(args...), nil
	}
}

// recordWriter appends the output of a template for one record to a request's body.
type recordWriter struct {
	body    *bytes.Buffer
	written int
	reserve func(bytes int) error
}

func (w *recordWriter) Write(p []byte) (int, error) {
	w.written += len(p)
	if w.written > maxRenderedBytes {
		return 0, errRenderedTooLarge
	}
	if beyondEstimate := len(p) > w.body.Available(); beyondEstimate {
		if err := w.reserve(w.body.Len() + len(p)); err != nil {
			return 0, err
		}
	}
	return w.body.Write(p)
}
