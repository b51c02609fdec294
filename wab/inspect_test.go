package wab_test

import (
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/weir-agent/weir/internal/storage/quarantine"
	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
)

// walkAll walks all segments and returns the payloads and the damage.
func walkAll(t *testing.T, disk *vfstest.Disk) (payloads []string, damage []segfile.Damage) {
	t.Helper()
	segments, err := segfile.List(disk)
	if err != nil {
		t.Fatal(err)
	}
	for _, info := range segments {
		_, err := segfile.Walk(disk, info, func(r *record.Record, d *segfile.Damage) error {
			if d != nil {
				damage = append(damage, *d)
				return nil
			}
			if r.ID != record.ComputeID(info.Address, r.Index, r.Payload) {
				t.Errorf("record %d of %s has a wrong id", r.Index, info.Name)
			}
			payloads = append(payloads, string(r.Payload))
			return nil
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return payloads, damage
}

func TestInspectLiveAndDamaged(t *testing.T) { synctest.Test(t, testInspect) }

func testInspect(t *testing.T) {
	disk := vfstest.NewDisk()
	opts := crashOptions()
	opts.FS, opts.Codec = disk, nil // plain groups, so that a single record can be damaged
	log, err := wab.Open("", opts)
	if err != nil {
		t.Fatal(err)
	}
	ledger := NewLedger()
	var want []string
	for range 30 {
		p := ledger.Payload(5000)
		want = append(want, string(p))
		if err := ledger.Push(log.Shards()[0], record.Durable, p); err != nil {
			t.Fatal(err)
		}
	}
	synctest.Wait() // wait until the full segments are sealed
	before := fmt.Sprint(disk.Names())
	got, damage := walkAll(t, disk)
	if fmt.Sprint(got) != fmt.Sprint(want) || len(damage) != 0 {
		t.Errorf("live: %d records and damage %v, want %d records", len(got), damage, len(want))
	}
	if now := fmt.Sprint(disk.Names()); now != before {
		t.Errorf("inspection changed the directory from %s to %s", before, now)
	}
	if err := log.Close(); err != nil {
		t.Fatal(err)
	}

	segments, err := segfile.List(disk)
	if err != nil || len(segments) < 2 || !segments[0].Sealed || segments[0].Problem != "" {
		t.Fatalf("closed: %+v, %v", segments, err)
	}
	if err := disk.FlipBit(segments[0].Name, 1024+56+8+100, 3); err != nil { // in the payload of the first record
		t.Fatal(err)
	}
	got, damage = walkAll(t, disk)
	if len(got) != len(want)-1 || len(damage) != 1 || damage[0].Lost != 1 || damage[0].FirstIndex != 1 {
		t.Fatalf("damaged: %d records of %d, damage %+v", len(got), len(want), damage)
	}

	// The log quarantines the record, and Salvage can extract it.
	if _, _, err := Reopen(disk, crashOptions()); err != nil {
		t.Fatal(err)
	}
	reports, err := quarantine.List(disk)
	if err != nil || len(reports) != 1 || reports[0].Lost != 1 || reports[0].Kept == 0 {
		t.Fatalf("quarantine: %+v, %v", reports, err)
	}
	n, err := quarantine.Salvage(disk, reports[0], func(payload []byte) error {
		if len(payload) != len(want[0]) || string(payload[200:]) != want[0][200:] {
			t.Errorf("salvaged %d bytes, want the damaged %d", len(payload), len(want[0]))
		}
		return nil
	})
	if n != 1 || err != nil {
		t.Errorf("salvaged %d payloads, %v", n, err)
	}
}

// countOffline returns the number of records that segfile.Walk finds in all segments.
func countOffline(t *testing.T, disk *vfstest.Disk) (n uint64) {
	t.Helper()
	segments, err := segfile.List(disk)
	if err != nil {
		t.Fatal(err)
	}
	for _, info := range segments {
		// An error means that the segment has no readable records.
		info, _ = segfile.Walk(disk, info, func(*record.Record, *segfile.Damage) error { return nil })
		n += info.Records
	}
	return n
}
