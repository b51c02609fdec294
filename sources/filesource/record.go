package filesource

import (
	"bytes"
	"encoding/json"
)

// split returns the complete records in data and the number of bytes they use, including line
// endings. If flush is set, the last record does not wait for continuation lines. If final is set,
// the last line does not need a newline.
func (s *Source) split(data []byte, flush, final bool) (records [][]byte, used int) {
	begin := 0 // start of the current record
	for at := 0; at < len(data) && len(records) < maxRecords; {
		end := bytes.IndexByte(data[at:], '\n') + 1
		if end == 0 && !final {
			break
		}
		if end == 0 {
			end = len(data) - at
		}
		if s.start == nil {
			records, begin = add(records, data[at:at+end]), at+end
		} else if at > begin && s.start.Match(data[at:at+end]) {
			records, begin = add(records, data[begin:at]), at
		}
		at += end
		used = at
	}
	if s.start != nil {
		if flush && used > begin && len(records) < maxRecords {
			records, begin = add(records, data[begin:used]), used
		}
		used = begin
	}
	if used == 0 && len(data) >= maxRecordBytes {
		return add(nil, data[:maxRecordBytes]), maxRecordBytes
	}
	return records, used
}

// add appends text as a record, without its line ending, unless it is empty. It strips leading
// NULs, which appear when a writer keeps its old offset after the file is truncated.
func add(records [][]byte, text []byte) [][]byte {
	text = bytes.TrimLeft(bytes.TrimRight(text, "\r\n"), "\x00")
	if len(text) == 0 {
		return records
	}
	return append(records, text)
}

// format converts records to the configured format, in place.
func (s *Source) format(f *file, records [][]byte) [][]byte {
	if s.set.Format != FormatJSON {
		return records
	}
	for i, text := range records {
		records[i], _ = json.Marshal(struct { // cannot fail
			File string `json:"file"`
			Line string `json:"line"`
		}{f.Path, string(text)})
	}
	return records
}
