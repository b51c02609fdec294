package opening

import (
	"bytes"
	"encoding/hex"
	"errors"
	"strings"
	"testing"

	"github.com/weir-agent/weir/internal/format/uplink"
	"github.com/weir-agent/weir/wab/record"
)

var forwardedOnly = []Route{{Source: "adopted", Form: Forwarded}}

func TestACopyOfAnySizeFitsAndOpensUntilItIsReleased(t *testing.T) {
	name := strings.Repeat("n", uplink.MaxNameBytes)
	longest := record.Origin{Host: name, Source: name, Peer: name, Via: strings.Repeat("12345678", uplink.MaxHops)}
	details := bytes.Repeat([]byte("d"), uplink.MaxDetailsBytes)
	largest := bytes.Repeat([]byte("0123456789abcdef"), record.MaxBytes/16)
	for name, first := range map[string]uplink.Record{
		"the longest envelope": {
			Head: &uplink.Head{Origin: longest, Segment: name, HasDetails: true}, Index: 7, Details: details,
		},
		"no position": {Head: &uplink.Head{}, ID: record.ID{1}},
	} {
		envelope := new(uplink.Envelopes).Append(nil, &first)
		room := record.MaxBytes - len(envelope)
		for _, size := range []int{room, room + 1, record.MaxBytes} {
			payload := largest[:size]
			id := first.ID
			if first.Segment != "" {
				id = record.ComputeID(first.Segment, first.Index, payload)
			}
			table := NewTable(1, forwardedOnly)
			stored, release, err := table.Fit(append(envelope, payload...))
			if err != nil || len(stored) != record.MaxBytes {
				t.Fatalf("%s, %d bytes: the copy has %d bytes: %v", name, size, len(stored), err)
			}
			r := record.Record{Payload: stored}
			err = table.withKey("of a hub").Opener().Restore(&r)
			if err != nil || r.ID != id || !bytes.Equal(r.Payload, payload) || !bytes.Equal(r.Details, first.Details) {
				t.Errorf("%s, %d bytes: it opens as %s with %d bytes: %v", name, size, r.ID, len(r.Payload), err)
			}

			release()
			r = record.Record{Payload: stored}
			isWhole, err := table.Opener().Identify(&r)
			if err != nil || r.ID != id || isWhole != (size == room) {
				t.Errorf("%s, %d bytes: after the release, it is %s and whole: %v, %v", name, size, r.ID, isWhole, err)
			}
		}
	}
}

// These bytes are the golden copy of the format. Never change them.
func TestAShortenedCopyOfAnotherRunIsIdentifiedButNotOpened(t *testing.T) {
	const id = "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaabbbbbbbbbbbbbbbbbbbbbbbbbbbbbbbb"
	stored, _ := hex.DecodeString("02" + "000102030405060708090a0b0c0d0e0f" + id +
		"01" + "00" + "0173" + "0168" + "00" + "00" + "00" + "0100000000000000" + "07" + "70617274")
	opener := NewTable(1, forwardedOnly).Opener()
	r := record.Record{Payload: stored}
	if err := opener.Restore(&r); !errors.Is(err, ErrShortened) {
		t.Errorf("it opens: %v", err)
	}
	isWhole, err := opener.Identify(&r)
	if err != nil || isWhole {
		t.Fatalf("it is whole: %v, %v", isWhole, err)
	}
	hasOrigin := r.Segment == "s" && r.Index == 7 && r.Origin.Host == "h"
	if !hasOrigin || r.ID.String() != "sha256:"+id || !bytes.Equal(r.Payload, stored) {
		t.Errorf("it is identified as %+v", r)
	}
}
