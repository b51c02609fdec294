package admin

import (
	"slices"
	"testing"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/internal/format/opening"
	"github.com/weir-agent/weir/internal/format/uplink"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab/record"
)

func TestALetterIsFoundByAPrefixOfItsRecordsOwnID(t *testing.T) {
	store, err := deadletter.Open(vfstest.NewDisk(), deadletter.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer store.Close()
	var letterIDs []record.ID
	for i, own := range []record.ID{{0xab, 0xcd, 0x01}, {0xab, 0xcd, 0x02}} {
		row := uplink.Record{Head: &uplink.Head{Origin: record.Origin{Host: "pod", Source: "outbox"}}, ID: own}
		var letter deadletter.Letter
		letter.Index = uint64(i + 1)
		letter.Payload = append(new(uplink.Envelopes).Append(nil, &row), "payload"...)
		letter.ID = record.ComputeID(letter.Segment, letter.Index, letter.Payload)
		if err := store.Add(t.Context(), letter); err != nil {
			t.Fatal(err)
		}
		letterIDs = append(letterIDs, letter.ID)
	}
	table := opening.NewTable(1, []opening.Route{{Source: "outbox", Form: opening.Forwarded}})

	for text, want := range map[string]struct {
		letters     []record.ID
		isAmbiguous bool
	}{
		"abcd01":          {letters: letterIDs[:1]},
		"sha256:ABCD0200": {letters: letterIDs[1:]},
		"abcd":            {isAmbiguous: true},
		"abcd03":          {},
		"abc":             {}, // it is too short to be looked for
	} {
		ids := make([][]record.ID, 1)
		isFound, err := FindOwnIDs([]LetterStore{{Store: store}}, table.Opener(), text).AddTo(ids, text)
		if !slices.Equal(ids[0], want.letters) || isFound != (want.letters != nil) || (err != nil) != want.isAmbiguous {
			t.Errorf("%s: got %v, %t, %v, want %+v", text, ids[0], isFound, err, want)
		}
	}
}
