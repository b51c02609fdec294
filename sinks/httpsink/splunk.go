package httpsink

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/weir-agent/weir/internal/setting"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab/record"
)

const (
	splunkPath    = "/services/collector"
	channelHeader = "X-Splunk-Request-Channel"
	// The pause between two questions for an acknowledgment doubles from minAckPause to maxAckPause.
	minAckPause = 50 * time.Millisecond
	maxAckPause = 5 * time.Second
	// maxIdleChannels bounds the channels that are kept for later requests.
	maxIdleChannels = 256
)

func (s *settings) useSplunk(f *setting.Faults) {
	for name := range s.Labels {
		f.If(!slices.Contains([]string{"host", "index", "source", "sourcetype"}, name), "labels",
			"%q is not one of host, index, source and sourcetype", name)
	}
	s.defaultPath(splunkPath + "/event")
	f.If(!s.pathEndsIn(splunkPath) && !s.pathEndsIn(splunkPath+"/event") && !s.pathEndsIn(splunkPath+"/event/1.0"),
		"url", "must have no path, or one that ends in %s/event", splunkPath)
	labels := strings.TrimSuffix(s.labelsOver(f, map[string]string{"host": s.hostname}), "}")
	s.Format, s.Separator, s.tokenPrefix, s.keepsPart = FormatTemplate, "\n", "Splunk ", true
	if !s.IndexerAck {
		s.warning = "Splunk answers before it indexes: enable indexer acknowledgment on the token, and set indexer_ack"
	}
	asJSON := s.Payload == PayloadJSON
	s.encode = func(dst []byte, r *record.Record) (_ []byte, err error) {
		event := string(r.Payload)
		if !asJSON {
			event, err = templateJSON(event)
		}
		at := r.Appended
		return fmt.Appendf(dst, `%s,"time":%d.%06d,"fields":{"weir_id":"%s"},"event":%s}`,
			labels, at.Unix(), at.Nanosecond()/1000, r.ID, event), err
	}
}

// splunkAnswer is a response of the HTTP Event Collector.
type splunkAnswer struct {
	Code    *int
	Invalid *int `json:"invalid-event-number"` // from 0
	AckID   *uint64
	Acks    map[string]bool
}

func parseSplunk(respBody []byte) (answer splunkAnswer) {
	_ = json.Unmarshal(respBody, &answer) // the callers require the fields that they use
	return answer
}

// sendAroundInvalid sends b. If Splunk names an invalid event, it sends the records before and after it
// again. Nothing proves that those before it were kept, and this repeats each at most once.
func (a *attempt) sendAroundInvalid(ctx context.Context, b sinks.Batch) []sinks.Outcome {
	out := sinks.Same(len(b.Records), notSent("an earlier record is in the way"))
	var named []int
	for todo := [][2]int{{0, len(out)}}; len(todo) > 0; todo = todo[1:] {
		from, to := todo[0][0], todo[0][1]
		if from == to {
			continue
		}
		a.invalid = -1
		part := a.sendBatch(ctx, sinks.Batch{Records: b.Records[from:to], Key: record.BatchKey(b.Records[from:to])})
		if a.invalid >= 0 && !a.call.Stopping() {
			bad := from + a.invalid
			out[bad], named = part[a.invalid], append(named, bad)
			todo = append(todo, [2]int{from, bad}, [2]int{bad + 1, to})
			continue
		}
		copy(out[from:], part)
		failed := func(o sinks.Outcome) bool { return o.Verdict != sinks.Delivered && !o.Isolated }
		if slices.ContainsFunc(part, failed) {
			break
		}
	}
	for _, bad := range named {
		out[bad].Isolated = slices.ContainsFunc(out, func(o sinks.Outcome) bool { return o.Verdict == sinks.Delivered })
	}
	return out
}

// sendToSplunk sends the records that have no outcome in out, and waits until they are indexed if the
// token allows that. It sets w.invalid if Splunk names one of them.
//
// A channel serves one request at a time. Splunk numbers a channel's requests anew after a restart, so
// on a shared one, another request's acknowledgment could pass for that of a lost one.
func (w *worker) sendToSplunk(c call, out []sinks.Outcome) sinks.Outcome {
	var channel string
	select {
	case channel = <-w.sink.channels:
	default:
		id := make([]byte, 16)
		_, _ = rand.Read(id) // it cannot fail
		channel = fmt.Sprintf("%x-%x-%x-%x-%x", id[:4], id[4:6], id[6:8], id[8:10], id[10:])
	}
	c.header[channelHeader] = []string{channel}
	c.needBody = func(int) bool { return true }
	o, respBody := w.send(c)
	answer := parseSplunk(respBody)
	hold := func(why string) sinks.Outcome {
		return sinks.Outcome{Verdict: sinks.Hold, Status: o.Status, Reason: w.reason(why)}
	}
	switch {
	case o.Verdict == sinks.Reject && answer.Code != nil:
		o = w.splunkRefusal(o, answer, out)
	case o.Verdict != sinks.Delivered:
	case answer.Code == nil || *answer.Code != 0:
		o = hold("the response is not Splunk's success: " + string(respBody))
	case answer.AckID != nil:
		o = w.awaitIndexed(c, *answer.AckID)
	case w.sink.cfg.IndexerAck:
		o = hold("sink.http.indexer_ack is set: enable indexer acknowledgment on the token")
	}
	if o.Verdict != sinks.Retry || o.Unsent || o.Status >= http.StatusBadRequest { // no request of it is pending
		select {
		case w.sink.channels <- channel:
		default:
		}
	}
	return o
}

// splunkRefusal tells a fault in an event from one in the configuration, which has status 400 too.
func (w *worker) splunkRefusal(o sinks.Outcome, answer splunkAnswer, out []sinks.Outcome) sinks.Outcome {
	switch *answer.Code {
	case 7, 10, 11, 14, 16: // index, channel, acknowledgment, authorization
		o.Verdict = sinks.Hold
	case 6, 12, 13, 15: // format, missing or blank event, fields
		n := 0
		for i := range out {
			if out[i].Verdict != sinks.Invalid {
				continue
			}
			if answer.Invalid != nil && n == *answer.Invalid {
				w.invalid = i
			}
			n++
		}
	}
	return o
}

var errNotIndexed = errors.New("the batch was not indexed within sink.http.indexer_ack_timeout")

// awaitIndexed asks until Splunk confirms the request c, which it has numbered id.
func (w *worker) awaitIndexed(c call, id uint64) sinks.Outcome {
	to, name := *c.url, strconv.FormatUint(id, 10)
	to.Path, to.RawPath = to.Path[:strings.LastIndex(to.Path, splunkPath)]+splunkPath+"/ack", ""
	header := maps.Clone(c.header)
	delete(header, "Content-Encoding")
	delete(header, "Idempotency-Key")
	var cookies [][]byte // a load balancer finds the same indexer by them
	for _, cookie := range (&http.Response{Header: w.respHeader}).Cookies() {
		cookies = append(cookies, []byte(cookie.Name+"="+cookie.Value))
	}
	if cookies != nil {
		header.Set("Cookie", string(bytes.Join(cookies, []byte("; "))))
	}
	deadline := time.Now().Add(w.sink.cfg.IndexerAckTimeout)
	for pause := minAckPause; time.Now().Before(deadline); pause = min(2*pause, maxAckPause) {
		select {
		case <-time.After(pause):
		case <-w.parent.Done():
			return w.failed(context.Cause(w.parent))
		}
		question := newOwnedBody([]byte(`{"acks":[` + name + `]}`))
		o, respBody := w.send(call{http.MethodPost, &to, header, question, c.needBody})
		if o.Verdict == sinks.Delivered && parseSplunk(respBody).Acks[name] {
			return o
		}
		if o.Verdict != sinks.Delivered && o.Status != http.StatusServiceUnavailable &&
			o.Status != http.StatusTooManyRequests { // the records are not at fault
			return w.failed(errors.New("ask for the acknowledgment: " + o.Reason))
		}
	}
	return w.failed(errNotIndexed)
}
