package cursorfile

import (
	"math/rand/v2"
	"reflect"
	"testing"

	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab/record"
)

func inFirstSegment(index uint64) segfile.Position { return segfile.Position{Segment: 1, Index: index} }

func savedAndLoaded(t *testing.T, st State) State {
	t.Helper()
	disk := vfstest.NewDisk()
	file := New(disk, "cursor.a", 1, 0)
	if err := file.Save(st); err != nil {
		t.Fatal(err)
	}
	file = New(disk, "cursor.a", 1, 0)
	loaded, err := file.Load()
	if err != nil {
		t.Fatal(err)
	}
	return loaded
}

// The model is a table of the records that a consumer has had, for the sources that it has taken ever since.
func TestAConsumerNeedsNoRecordOfAKeptSourceAgain(t *testing.T) {
	const sourceCount, records = 4, 30
	for seed := range uint64(200) {
		random := rand.New(rand.NewPCG(seed, 0))
		var hasHad [sourceCount][records + 1]bool
		st := State{Next: inFirstSegment(1)}
		for range 4 {
			kept := record.Source(random.IntN(sourceCount))
			sources := record.SetOf(kept, record.Source(random.IntN(sourceCount)), record.Source(random.IntN(sourceCount)))
			st = savedAndLoaded(t, st.Reroute(sources, inFirstSegment(1)))
			for source := range record.Source(sourceCount) {
				if !sources.Has(source) {
					hasHad[source] = [records + 1]bool{}
				}
				for index := uint64(1); index <= records; index++ {
					want := sources.Has(source) && !hasHad[source][index]
					if got := st.Needs(source, inFirstSegment(index)); got != want {
						t.Fatalf("seed %d: needs record %d of source %d: %t, want %t", seed, index, source, got, want)
					}
				}
			}

			from := uint64(2)
			if n := len(st.Finished); n > 0 {
				from = st.Finished[n-1].To.Index + 1
			}
			from += random.Uint64N(3)
			to := from + 1 + random.Uint64N(3)
			st.Finished = append(st.Finished, Range{inFirstSegment(from), inFirstSegment(to)})
			for source := range record.Source(sourceCount) {
				for index := from; index < to; index++ {
					hasHad[source][index] = sources.Has(source)
				}
			}
		}
	}
}

func TestReceiptsThatDoNotFitMakeTheNoteStale(t *testing.T) {
	for count, fits := range map[uint64]bool{1000: true, 3000: false} {
		receipt := Receipt{Sources: record.SetOf(0, 200)}
		for i := range count {
			receipt.Ranges = append(receipt.Ranges, Range{inFirstSegment(2*i + 2), inFirstSegment(2*i + 3)})
		}
		st := State{Next: inFirstSegment(1), Receipts: []Receipt{receipt}, Note: Note{Data: []byte("counts")}}
		loaded := savedAndLoaded(t, st)
		isWhole := reflect.DeepEqual(loaded.Receipts, st.Receipts)
		if isWhole != fits || loaded.Note.Stale == fits || loaded.Next != st.Next {
			t.Errorf("%d ranges: the receipts are whole: %t, and the note is stale: %t", count, isWhole, loaded.Note.Stale)
		}
	}
}
