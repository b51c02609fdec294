package httpsink

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"

	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/httpsink/internal/outcome"
)

// itemResult is one record's result in a bulk or multi-status response.
type itemResult struct {
	action string // bulk responses only
	status int
	text   string
	// diverted is set if Elasticsearch has put the document in a failure store instead of the index.
	diverted bool
}

// bulkFields are the fields of a bulk response that parseBulk needs.
const bulkFields = "errors,items.*.status,items.*.error,items.*.failure_store"

// applyItemResults fills the unset entries of out from a response that may have per-record results.
// sent is the number of such entries. If a bulk response cannot be parsed, all of these records are retried.
func (a *attempt) applyItemResults(out []sinks.Outcome, sent, status int, body []byte) {
	cfg := a.sink.cfg
	var items []itemResult
	var err error
	switch {
	case cfg.Partial == PartialBulk:
		items, err = parseBulk(body, sent)
	case status == http.StatusMultiStatus:
		items, err = parseMultiStatus(body, sent)
	}
	if err != nil && status == http.StatusMultiStatus {
		outcome.Fill(out, a.unreadMultiStatus(err))
		return
	}
	if items == nil && err == nil { // the status applies to the whole batch
		items = make([]itemResult, sent)
		for i := range items {
			items[i].status = status
		}
	}
	next, accepted := 0, false
	for i := range out {
		if out[i].Verdict != sinks.Invalid {
			continue
		}
		if err != nil {
			out[i] = a.Failed(err)
			out[i].Status = status
			continue
		}
		out[i] = a.itemOutcome(items[next])
		accepted = accepted || out[i].Verdict == sinks.Delivered
		next++
	}
	for i := range out {
		if out[i].Status != 0 { // records without a status were not sent
			out[i].Isolated = out[i].Verdict == sinks.Reject && accepted
		}
	}
}

// unreadMultiStatus returns the outcome of a 207 that does not say which records have failed. The sink then sends
// nothing until a reload, because each further attempt would store the accepted records again.
func (a *attempt) unreadMultiStatus(why error) sinks.Outcome {
	if _, isMapped := a.sink.cfg.Status["207"]; isMapped { // The user says that it is a success.
		return sinks.Outcome{Verdict: sinks.Delivered, Status: http.StatusMultiStatus}
	}
	o := sinks.Outcome{Verdict: sinks.Hold, Status: http.StatusMultiStatus}
	o.Reason = a.Reason(`the endpoint answered 207, and weir cannot tell which records it has stored. If it has all, set ` +
		`status = { 207 = "delivered" } in [sink.http]. weir sends nothing until a reload (` + why.Error() + ")")
	later := o
	later.Unsent = true
	a.sink.unproven.Store(&later)
	return o
}

// multiStatusOutcome returns the outcome of a 207 to a request with one record, which may have several items.
func (a *attempt) multiStatusOutcome(o sinks.Outcome, body []byte) sinks.Outcome {
	items, err := parseMultiStatus(body, -1)
	if err != nil {
		return a.unreadMultiStatus(err)
	}
	return a.worstOutcome(o, items)
}

func (a *attempt) itemOutcome(item itemResult) sinks.Outcome {
	cfg := a.sink.cfg
	o := sinks.Outcome{Verdict: cfg.status.Verdict(item.status), Status: item.status}
	_, overridden := cfg.status[item.status]
	if item.status == http.StatusConflict && cfg.BulkAction == BulkActionCreate && !overridden {
		o.Verdict = sinks.Delivered // an earlier attempt already created the document
	}
	if item.diverted && o.Verdict == sinks.Delivered {
		o.Verdict, item.text = sinks.Reject, "the document was not indexed: it is in the failure store, with the reason"
	}
	switch o.Verdict {
	case sinks.Delivered:
		return o
	case sinks.Split: // a single record cannot be split
		o.Verdict = sinks.Reject
	}
	o.Reason = a.Reason(outcome.ItemReason + strconv.Itoa(item.status) + ": " + item.text)
	return o
}

var errItemCount = errors.New("the response does not have one item per record")

// parseBulk parses an Elasticsearch _bulk response. It expects n items in request order, or any
// number if n is negative. Each item is an object with one member, named after its action. The
// items may be omitted if "errors" is false.
func parseBulk(body []byte, n int) ([]itemResult, error) {
	var doc struct {
		Errors *bool `json:"errors"`
		Items  []map[string]struct {
			Status int             `json:"status"`
			Error  json.RawMessage `json:"error"`

			FailureStore string `json:"failure_store"`
		} `json:"items"`
	}
	if err := json.Unmarshal(body, &doc); err != nil {
		return nil, fmt.Errorf("parse bulk response: %w", err)
	}
	items := make([]itemResult, 0, max(n, 0))
	if doc.Items == nil && doc.Errors != nil && !*doc.Errors {
		for range n {
			items = append(items, itemResult{status: http.StatusOK})
		}
		return items, nil
	}
	if n >= 0 && len(doc.Items) != n {
		return nil, errItemCount
	}
	for _, item := range doc.Items {
		if len(item) != 1 {
			return nil, errors.New("an item of the bulk response does not have exactly one action")
		}
		for action, result := range item {
			if result.Status < 200 || result.Status > 599 {
				return nil, fmt.Errorf("an item of the bulk response has status %d", result.Status)
			}
			diverted := result.FailureStore == "used"
			items = append(items, itemResult{action, result.Status, string(result.Error), diverted})
		}
	}
	return items, nil
}

// parseMultiStatus parses the body of a 207 response: an array of n objects with a status, in
// request order, or of any number if n is negative. The array may be wrapped in an object under "items", "results", "responses" or
// "records".
func parseMultiStatus(body []byte, n int) ([]itemResult, error) {
	type item struct {
		Status  int             `json:"status"`
		Error   json.RawMessage `json:"error"`
		Message string          `json:"message"`
	}
	var list []item
	if err := json.Unmarshal(body, &list); err != nil {
		var doc struct{ Items, Results, Responses, Records []item }
		if err := json.Unmarshal(body, &doc); err != nil {
			return nil, fmt.Errorf("parse multi-status response: %w", err)
		}
		for _, l := range [][]item{doc.Items, doc.Results, doc.Responses, doc.Records} {
			if l != nil && list != nil {
				return nil, errors.New("the multi-status response has more than one list")
			}
			if l != nil {
				list = l
			}
		}
	}
	if len(list) == 0 || n >= 0 && len(list) != n {
		return nil, errItemCount
	}
	items := make([]itemResult, 0, max(n, 0))
	for _, it := range list {
		if it.Status < 200 || it.Status > 599 {
			return nil, fmt.Errorf("an item of the multi-status response has status %d", it.Status)
		}
		items = append(items, itemResult{status: it.Status, text: it.Message + " " + string(it.Error)})
	}
	return items, nil
}
