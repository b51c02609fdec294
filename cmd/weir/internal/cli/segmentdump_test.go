package cli

import (
	"encoding/json"
	"reflect"
	"testing"
	"time"

	"github.com/weir-agent/weir/wab/record"
)

func TestAPlainLineOfADumpHasTheFieldsOfItsStruct(t *testing.T) {
	for _, source := range []string{"", "web-2_a"} {
		for _, payload := range []string{"a", "{\"<é>\": \"\\\"}\r\n\x00\u2028", "\xff"} {
			d := dumpedRecord{
				ID: record.ID{1}, Segment: "shard_00/seg", Index: 7, Source: source,
				Appended: time.Unix(1, 500).In(time.FixedZone("", 3600)),
				Payload:  textOf([]byte(payload)), Base64: binaryOf([]byte(payload)),
			}
			line := d.appendPlain(nil, []byte(payload))
			encoded, _ := json.Marshal(d)
			var got, want any
			if json.Unmarshal(line, &got) != nil || json.Unmarshal(encoded, &want) != nil || !reflect.DeepEqual(got, want) {
				t.Errorf("got  %s\nwant %s", line, encoded)
			}
		}
	}
}
