package source

import (
	"fmt"
	"testing"

	"github.com/weir-agent/weir/internal/delivery/host"
	"github.com/weir-agent/weir/wab/record"
)

func TestAReaderKeepsTheWantedRecordsAndCountsTheOthers(t *testing.T) {
	var records []record.Record
	for i, payload := range []string{"other", "want 1", "others", "want 2"} {
		r := record.Record{Payload: []byte(payload)}
		r.Segment = "shard_00/seg_00000001-0000000000000000.wab"
		r.Index = uint64(i + 1)
		records = append(records, r)
	}
	reader := ruleReader{rules: host.Rules{Match: func(r *record.Record) bool { return r.Payload[0] == 'w' }}}
	var passed passedOver
	kept := reader.keepWanted(records, &passed)
	if got := fmt.Sprintf("%d: %s, %s", kept, records[0].Payload, records[1].Payload); got != "2: want 1, want 2" {
		t.Errorf("it keeps %s", got)
	}
	if passed != (passedOver{records: 2, bytes: 11}) || reader.filtered.Count() != 2 {
		t.Errorf("it has passed over %+v, at %v", passed, reader.filtered)
	}
}
