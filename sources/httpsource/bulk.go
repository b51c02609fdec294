package httpsource

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
)

const (
	// maxActionBytes bounds the length of an action line.
	maxActionBytes = 32 << 10
	// maxBulkBytes bounds the decompressed size of a bulk body. It is Elasticsearch's default limit.
	maxBulkBytes = 100 << 20
	// maxBulkActions bounds the actions of a bulk body, and with them the work and the response.
	maxBulkActions = 500_000
)

// bulkItem is one action of an Elasticsearch _bulk request.
type bulkItem struct {
	action string
	Index  string `json:"_index,omitempty"`
	ID     string `json:"_id,omitempty"`
}

// documents filters the lines of a bulk request in place, keeping only the documents. bulkReply must
// have validated the request, so each action has one.
func documents(lines [][]byte) [][]byte {
	out := lines[:0]
	for i := 0; i < len(lines)-1; i++ {
		if len(bytes.TrimSpace(lines[i])) > 0 { // an action
			i++
			out = append(out, lines[i])
		}
	}
	return out
}

// eachItem calls do for each action of a bulk body. It buffers at most one line.
func eachItem(in io.Reader, do func(bulkItem) error) error {
	limit := &io.LimitedReader{R: in, N: maxBulkBytes + 1}
	err := readItems(bufio.NewReaderSize(limit, maxActionBytes), do)
	if limit.N == 0 {
		return refuse(http.StatusRequestEntityTooLarge, "the decompressed bulk request is larger than %d MiB",
			maxBulkBytes>>20)
	}
	return err
}

func readItems(lines *bufio.Reader, do func(bulkItem) error) error {
	if mark, _ := lines.Peek(3); string(mark) == "\xef\xbb\xbf" {
		_, _ = lines.Discard(len(mark)) // it is buffered
	}
	var item bulkItem
	var parsed []byte // the line of item; most requests repeat it
	for n, blank := 1, 0; ; {
		line, err := lines.ReadSlice('\n')
		line = bytes.TrimSpace(line)
		switch {
		case err == io.EOF && len(line) == 0:
			return nil
		case err == bufio.ErrBufferFull:
			return fmt.Errorf("action %d: the line is longer than %d KiB", n, maxActionBytes>>10)
		case err != nil && err != io.EOF:
			return fmt.Errorf("action %d: %w", n, err)
		case n+blank > maxBulkActions:
			return refuse(http.StatusRequestEntityTooLarge, "the bulk request has more than %d actions and empty lines",
				maxBulkActions)
		case len(line) == 0:
			blank++
			continue
		case !bytes.Equal(line, parsed):
			if item, err = parseAction(line); err != nil {
				return fmt.Errorf("action %d: %w", n, err)
			}
			parsed = append(parsed[:0], line...)
		}
		if item.action != "delete" {
			if err := skipLine(lines); err != nil {
				return fmt.Errorf("action %d: its document: %w", n, err)
			}
		}
		if err := do(item); err != nil {
			return err
		}
		n++
	}
}

func parseAction(line []byte) (item bulkItem, err error) {
	var actions map[string]bulkItem
	if err := json.Unmarshal(bytes.TrimPrefix(line, []byte("\ufeff")), &actions); err != nil || len(actions) != 1 {
		return item, errors.New("the line is not an object with one action")
	}
	for action, item := range actions {
		switch action {
		case "index", "create", "update", "delete":
			item.action = action
			return item, nil
		}
	}
	return item, errors.New("the action is not index, create, update or delete")
}

// skipLine discards one line. It returns an error if the line is blank.
func skipLine(in *bufio.Reader) error {
	for n := 0; ; {
		part, err := in.ReadSlice('\n')
		n += len(bytes.TrimSpace(part))
		switch {
		case err == bufio.ErrBufferFull:
		case err != nil && err != io.EOF:
			return err
		case n == 0:
			return errors.New("it is missing")
		default:
			return nil
		}
	}
}

// bulkReply validates a bulk request and returns its response, which has one item per action, in
// order. The response is streamed from a second pass over the body, so its memory use is constant.
// If only the documents are stored, it refuses an action that has none.
func bulkReply(path string, body []byte, encoding string, onlyDocuments bool) (reply, error) {
	in, err := decompress(body, encoding)
	if err != nil {
		return nil, err
	}
	err = eachItem(in, func(item bulkItem) error {
		if onlyDocuments && item.action == "delete" {
			return refuse(http.StatusBadRequest, "a delete action has no document, so source.http.format lines would drop it")
		}
		return nil
	})
	if err != nil {
		if known, ok := errors.AsType[*refusal](err); ok {
			return nil, known
		}
		return nil, refuse(http.StatusBadRequest, "the bulk request cannot be read: %v", err)
	}
	index := strings.Trim(strings.TrimSuffix(path, "/_bulk"), "/")
	return func(w http.ResponseWriter) {
		setElasticHeader(w)
		w.Header().Set("Content-Type", typeJSON)
		w.WriteHeader(http.StatusOK)
		out := bufio.NewWriter(w)
		out.WriteString(`{"took":0,"errors":false,"items":[`) // Flush reports write errors
		in, err := decompress(body, encoding)
		if err != nil {
			return // cannot happen: the first pass succeeded
		}
		comma, result, last := "", "", bulkItem{}
		_ = eachItem(in, func(item bulkItem) error { // only writes can fail, and the client will retry
			if item.Index == "" {
				item.Index = index
			}
			if item != last {
				result, last = item.result(), item
			}
			_, err := out.WriteString(comma + result)
			comma = ","
			return err
		})
		out.WriteString(`]}`)
		_ = out.Flush()
	}, nil
}

// itemResult is Elasticsearch's result for one action.
type itemResult struct {
	bulkItem
	Status int    `json:"status,omitempty"`
	Result string `json:"result"`
}

func (i bulkItem) outcome() itemResult {
	if i.action == "index" || i.action == "create" {
		return itemResult{i, http.StatusCreated, "created"}
	}
	return itemResult{i, http.StatusOK, i.action + "d"} // updated, deleted
}

// result returns the item's entry in the response, as JSON.
func (i bulkItem) result() string {
	line, _ := json.Marshal(map[string]any{i.action: i.outcome()}) // cannot fail
	return string(line)
}

// isDocument reports whether path is /INDEX/_doc, /INDEX/_create or /INDEX/_update, with an optional id.
func isDocument(path string) bool {
	if !strings.Contains(path, "/_") { // as with most paths, which then need no slice
		return false
	}
	parts := strings.Split(path, "/")
	return len(parts) >= 3 && len(parts) <= 4 && (parts[2] == "_doc" || parts[2] == "_create" || parts[2] == "_update")
}

// documentReply returns the response to a single-document request.
func documentReply(method, path string) reply {
	parts := append(strings.Split(path, "/"), "")
	item := bulkItem{action: "index", Index: parts[1], ID: parts[3]}
	if method == http.MethodDelete {
		item.action = "delete"
	} else if parts[2] == "_update" {
		item.action = "update"
	}
	response := item.outcome()
	status := response.Status
	response.Status = 0               // only bulk items include it
	body, _ := json.Marshal(response) // cannot fail
	return elastic(text(status, typeJSON, string(body)))
}
