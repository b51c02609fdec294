package httpsink

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/tidwall/gjson"

	"github.com/weir-agent/weir/internal/field"
	"github.com/weir-agent/weir/internal/setting"
	"github.com/weir-agent/weir/wab/record"
)

// defaultIndexes is what one node of Elasticsearch takes by default: 1,000 shards, two for each index.
const defaultIndexes = 500

// useBulk sets up Elasticsearch's bulk API.
func (s *settings) useBulk() {
	s.Format, s.Partial, s.vet = FormatNDJSON, PartialBulk, wantObject
	if s.BulkAction == BulkActionNone {
		s.BulkAction = BulkActionCreate
	}
	if !s.pathEndsIn("/_bulk") {
		s.appendPath("/_bulk")
	}
}

func (s *settings) useElasticsearch(f *setting.Faults) {
	s.useBulk()
	s.tokenPrefix = "ApiKey "
	index := field.Check(f, "index", s.Index)
	s.streams = s.fields.NewLimit(cmp.Or(s.MaxStreams, defaultIndexes))
	switch {
	case s.Index == "" && strings.Trim(s.url.Path, "/") == "_bulk":
		s.warning = "no index is named, so Elasticsearch will store nothing: end the URL in /INDEX, or set index"
	case s.AWSService == "aoss" && s.BulkAction != BulkActionAutoID:
		s.warning = `a time series collection refuses documents with ids: for one, set bulk_action = "auto_id"`
	}
	s.encode = func(dst []byte, r *field.Record) ([]byte, error) {
		name := r.Name(index, inIndex)
		if index.IsUnbounded() && !s.streams.Admit(name, time.Now()) {
			name = index.With(field.Overflow)
		}
		d := beginDocument(appendAction(dst, s.BulkAction, name, r.ID), r)
		wantsTime := d.isText() || r.Details != nil || s.TimeField != ""
		if wantsTime && !d.has("@timestamp") {
			d.add("@timestamp", r.Get("time").Str)
		}
		if d.isText() {
			d.add("message", string(r.Payload))
		}
		d.addOrigin("host.name")
		return d.end(s.IDField)
	}
}

// inIndex keeps a value from naming a hidden index, several indexes or date math.
func inIndex(r rune) rune {
	if unicode.IsLetter(r) || unicode.IsDigit(r) || r == '-' {
		return unicode.ToLower(r)
	}
	return '_'
}

// appendAction appends the line that precedes a document in a bulk request. index may be empty.
func appendAction(dst []byte, action, index string, id record.ID) []byte {
	if action == BulkActionAutoID {
		dst = append(dst, `{"create":{`...)
	} else {
		dst = append(append(append(dst, `{"`...), action...), `":{"_id":"`...)
		dst = append(id.AppendText(dst), '"')
	}
	return append(appendMember(dst, "_index", index), "}}\n"...)
}

// document builds a line of JSON from a record. It puts members in front of the record's own, and changes none
// of those.
type document struct {
	record *field.Record
	own    gjson.Result // the payload, if it is a JSON object
	text   []byte
}

func beginDocument(dst []byte, r *field.Record) document {
	d := document{record: r, text: append(dst, '{')}
	if own := r.JSON(); own.IsObject() {
		d.own = own
	}
	return d
}

func (d *document) isText() bool { return !d.own.Exists() }

func (d *document) has(name string) bool { return !d.isText() && d.record.Has(name) }

func (d *document) add(name, value string) { d.text = appendMember(d.text, name, value) }

// addOrigin says where the record was written. An application's own object gets only its container's names,
// because others, such as host, often have another type in the same index.
func (d *document) addOrigin(hostName string) {
	r := d.record
	if !d.isText() && r.Details == nil {
		return
	}
	if d.isText() || bytes.Equal(r.Details, r.Payload) {
		d.add(hostName, r.Get("host").Str)
	}
	if d.isText() {
		d.text = appendPlaces(d.text, r, "file", "stream")
	}
	for _, name := range []string{"namespace", "pod", "container"} {
		if r.Place(name) != "" && !d.has(name) {
			d.add(name, r.Place(name))
		}
	}
}

// end adds the id unless idName is empty or taken, and then the record's own members.
func (d *document) end(idName string) ([]byte, error) {
	if !utf8.Valid(d.record.Payload) {
		return d.text, errors.New("the record is not UTF-8, which JSON requires")
	}
	if idName != "" && !d.has(idName) {
		d.add(idName, d.record.ID.String())
	}
	own := cmp.Or(d.own.Raw, "{}")
	if strings.Contains(own, "\n") || strings.Contains(own, "\r") {
		var compact bytes.Buffer
		_ = json.Compact(&compact, []byte(own)) // it is valid
		own = compact.String()
	}
	members := own[1:]
	hasAdded := d.text[len(d.text)-1] != '{'
	if hasAdded && strings.TrimSpace(members) != "}" {
		d.text = append(d.text, ',')
	}
	return append(append(d.text, members...), '\n'), nil
}
