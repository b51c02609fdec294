package receive

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"

	"github.com/weir-agent/weir/internal/format/positions"
	"github.com/weir-agent/weir/wab/record"
)

// keyOf returns the key of a whole request, if it has one.
func keyOf(req *http.Request, body []byte) (record.ID, bool) {
	h := req.Header
	for _, name := range []string{"Weir-Record-Id", "Idempotency-Key"} {
		if id, err := record.ParseID(h.Get(name)); err == nil {
			return id, true
		}
	}
	chosen := h.Get("Idempotency-Key")
	if chosen == "" {
		return record.ID{}, false
	}
	// A client may use one key for different requests.
	parts := []string{chosen, req.Method, req.URL.RequestURI(), h.Get("Weir-Segment"), h.Get("Weir-Index")}
	return sha256.Sum256(fmt.Appendf(nil, "%q %x", parts, sha256.Sum256(body))), true
}

// splitBatch returns the records of a batch that has positions: the elements of a JSON array, or else the
// lines. It returns false for a template that has another form.
func splitBatch(h http.Header, kind string, body []byte) (records [][]byte, ok bool) {
	if h.Get(positions.Header) == "" {
		return nil, false
	}
	var elements []json.RawMessage
	if kind == "application/json" && json.Unmarshal(body, &elements) == nil {
		for _, e := range elements {
			records = append(records, e)
		}
	} else {
		records = bytes.Split(bytes.TrimSuffix(body, []byte{'\n'}), []byte{'\n'})
	}
	return records, strconv.Itoa(len(records)) == h.Get("Weir-Record-Count")
}

// keyByPosition gives each record an id that does not depend on the batch that it came in. The records
// share the key of the batch. If it has none, each has its id for a key.
func keyByPosition(batch item, header string, records [][]byte) (push, error) {
	places, err := positions.Parse(header, len(records))
	if err != nil {
		return push{}, refuse(http.StatusBadRequest, "%v", err)
	}
	var hasher record.IDHasher
	p := push{items: make([]item, len(records)), whole: batch.keyed}
	for i, payload := range records {
		id := hasher.ID(places[i].Segment, places[i].Index, payload)
		if batch.keyed {
			p.items[i] = item{key: batch.key, keyed: true, id: id, payload: payload}
		} else {
			p.items[i] = item{key: id, keyed: true, payload: payload}
		}
	}
	return p, nil
}
