package otlp

import (
	"fmt"
	"iter"
	"strings"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/weir-agent/weir/internal/format/storedhttp"
)

const (
	// MaxItems limits the log records, spans or data points of a request that is taken apart.
	MaxItems = 999_999
	// maxSharedBytes limits what the items of a request repeat. Without it, a large resource with many
	// empty items would make a terabyte out of three megabytes.
	maxSharedBytes = 1 << 30
)

// item is a log record, a span or a data point, with the members that it shares with others.
type item struct {
	message
	metric, scope, resource []byte
}

// Items returns one JSON object for each log record, span or data point of a request that has passed Check.
// docs/reference/fields.md, "OpenTelemetry items", describes them. The bytes are valid until the next one.
// They are nil for an item that is too large, or for which reserve fails.
//
// An item's id is computed from these bytes, so a change would store resent items twice.
func (s Signal) Items(request []byte, tenant string, reserve storedhttp.Reserve) (iter.Seq[[]byte], error) {
	return s.items(request, tenant, &output{reserve: reserve})
}

// TypedItems is like Items, for a destination that takes a field's type from its first value. Doubles and metric
// values have a decimal point. Ids are still computed from Items.
func (s Signal) TypedItems(request []byte, tenant string, reserve storedhttp.Reserve) (iter.Seq[[]byte], error) {
	return s.items(request, tenant, &output{typed: true, reserve: reserve})
}

func (s Signal) items(request []byte, tenant string, out *output) (iter.Seq[[]byte], error) {
	all := message{s.request.ProtoReflect().Descriptor(), request, out}.items
	head := appendString([]byte(`{"signal":`), []byte(strings.TrimPrefix(s.Path, "/v1/")))
	if tenant != "" {
		head = appendString(appendName(head, "tenant"), []byte(tenant))
	}
	count, shared := 0, 0
	for it := range all {
		if out.full {
			return nil, fmt.Errorf("%s: a resource, scope or metric: %w", s.Path, ErrItemTooLarge)
		}
		count++
		shared += len(head) + len(it.metric) + len(it.scope) + len(it.resource)
		if count > MaxItems || shared > maxSharedBytes {
			return nil, fmt.Errorf("%s: the request has more than %d items, or they would take more than %d MiB: "+
				"have the sender make smaller batches", s.Path, MaxItems, maxSharedBytes>>20)
		}
	}
	out.full = false // the last resource may have no items
	return func(yield func([]byte) bool) {
		var text []byte
		for it := range all {
			text = it.appendTo(append(text[:0], head...))
			if !out.fits(len(text)) {
				text = nil
				out.full = false
			}
			if !yield(text) {
				return
			}
		}
	}, nil
}

// items walks a request. At its two upper levels, the fields have the same numbers in all signals.
func (m message) items(yield func(item) bool) {
	const description, list = 1, 2
	var it item
	for ofResource := range m.children(1) {
		it.resource = ofResource.child(description).appendList(appendName(it.resource[:0], "resource"), 1)
		for ofScope := range ofResource.children(list) {
			it.scope = ofScope.child(description).appendJSON(appendName(it.scope[:0], "scope"))
			for it.message = range ofScope.children(list) {
				if !it.yieldParts(yield) {
					return
				}
			}
		}
	}
}

// yieldParts yields the data points of a metric, and any other item itself.
func (it item) yieldParts(yield func(item) bool) (more bool) {
	if it.of.Name() != "Metric" {
		return yield(it)
	}
	metric := it.message
	var kind protoreflect.FieldDescriptor // gauge, sum and so on
	for number := range metric.fields {
		if f := metric.of.Fields().ByNumber(number); f != nil && f.ContainingOneof() != nil {
			kind = f
		}
	}
	if kind == nil {
		return true
	}
	const points = 1
	data := metric.child(kind.Number())
	it.metric = metric.appendMembers(nil, kind.Number())
	it.metric = appendString(appendName(it.metric, "type"), []byte(kind.Name()))
	it.metric = data.appendMembers(it.metric, points)
	for it.message = range data.children(points) {
		if !yield(it) {
			return false
		}
	}
	return true
}

// appendTo completes an object. Items of all signals get the member time, if they have any time.
func (it item) appendTo(dst []byte) []byte {
	var written protowire.Number
	for _, name := range []protoreflect.Name{"time_unix_nano", "observed_time_unix_nano", "start_time_unix_nano"} {
		f := it.of.Fields().ByName(name)
		if f != nil && isSet(it.last(f.Number())) {
			written = f.Number()
			dst = appendTime(dst, "time", it.last(written))
			break
		}
	}
	dst = append(dst, it.metric...)
	dst = it.appendMembers(dst, written)
	if !it.fits(len(dst) + len(it.scope) + len(it.resource)) {
		return dst
	}
	dst = append(dst, it.scope...)
	dst = append(dst, it.resource...)
	return append(dst, '}')
}
