package handoff

import (
	"cmp"
	"fmt"

	"github.com/weir-agent/weir/internal/format/field"
	"github.com/weir-agent/weir/internal/format/opening"
	"github.com/weir-agent/weir/internal/format/uplink"
	"github.com/weir-agent/weir/wab/record"
)

// A record travels in the form in which an edge sends it to a hub, which keeps its id, time, host and source. The weir
// that delivers it takes the place of the one that copied it, so the hand-off adds nothing to the record's list of
// hops.

// portable converts records as the log stores them. After an error, it returns those before the one that has failed.
func portable(table *opening.Table, stored []record.Record) ([]uplink.Record, error) {
	records := make([]uplink.Record, 0, len(stored))
	opener := table.Opener()
	var envelopes uplink.Envelopes
	var head *uplink.Head
	var origin *record.Origin // of head
	for _, r := range stored {
		if table.IsForwarded(r.Source) {
			forwarded, err := envelopes.Parse(r.Payload)
			if err != nil {
				return records, fmt.Errorf("copy record %s: %w", r.ID, err)
			}
			// A message that came without an id or a time has those of this log.
			forwarded.ID = cmp.Or(forwarded.ID, r.ID)
			forwarded.Appended = cmp.Or(forwarded.Appended, r.Appended.UnixNano())
			records = append(records, forwarded)
			continue
		}
		if err := opener.Restore(&r); err != nil {
			return records, fmt.Errorf("copy record %s: %w", r.ID, err)
		}
		if r.Origin != origin || r.Segment != head.Segment {
			origin = r.Origin
			head = &uplink.Head{Origin: *origin, Segment: r.Segment}
			head.HasDetails = origin.Kind == record.KindPayload && r.Details != nil
			head.Via = ""
		}
		own := uplink.Record{Head: head, Index: r.Index, ID: r.ID, Payload: r.Payload, Appended: r.Appended.UnixNano()}
		if head.HasDetails {
			own.Details = field.TimeAndPlaces(r.Details, uplink.MaxDetailsBytes)
		}
		records = append(records, own)
	}
	return records, nil
}

// enveloped returns each record in its envelope. The result may be larger than the log allows; see opening.Table.Fit.
func enveloped(records []uplink.Record) [][]byte {
	payloads := make([][]byte, len(records))
	var envelopes uplink.Envelopes
	for i := range records {
		r := &records[i]
		payload := make([]byte, 0, envelopes.Size(r)+len(r.Payload))
		payloads[i] = append(envelopes.Append(payload, r), r.Payload...)
	}
	return payloads
}
