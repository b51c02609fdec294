package deadletter

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/weir-agent/weir/internal/delivery/threshold"
	"github.com/weir-agent/weir/internal/storage/segment"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab/record"
)

func lettersAs(kind Kind, letters []Letter) []Letter {
	for i := range letters {
		letters[i] = letters[i].As(kind)
	}
	return letters
}

func TestEachLetterKeepsOneKind(t *testing.T) {
	disk := vfstest.NewDisk()
	s := openStore(t, disk, Options{})
	want := map[record.ID]Kind{}
	for _, from := range everyKind() {
		for _, to := range everyKind() {
			l := letter(len(want), 100).As(from).As(to)
			want[l.ID] = to
			add(t, s, l)
		}
	}
	reopened := openStore(t, disk.Clone(), Options{ReadOnly: true})
	for _, store := range []*Store{s, reopened} {
		letters, _ := list(store)
		for _, l := range letters {
			if l.Kind() != want[l.ID] {
				t.Errorf("letter %d has kind %d, want %d", l.Index, l.Kind(), want[l.ID])
			}
		}
		st := store.Stats()
		for _, kind := range everyKind() {
			inShards := store.InShard(0, kind).plus(store.InShard(1, kind)).plus(store.InShard(2, kind))
			if got := st.Of(kind); got.Letters != 5 || got != inShards {
				t.Errorf("kind %d: %+v, and %+v in the shards; want 5 letters", kind, got, inShards)
			}
		}
		if st.Letters != 25 || st.Parked != 15 || st.Requeued != 5 || st.Backlog.Letters != 5 {
			t.Errorf("the overlapping counts are %+v", st)
		}
	}
}

func TestInLogOrderIsNotTheOrderOfTheFiles(t *testing.T) {
	s := openStore(t, vfstest.NewDisk(), Options{})
	var want []Letter
	for n := range 3 * threshold.PageLetters.Default() / 2 {
		l := letter(n, 300).As(Spilled)
		l.Shard = n / threshold.PageLetters.Default()
		l.Segment = fmt.Sprintf("shard_%02d/seg_%08d-00112233445566aa.wab.sealed", l.Shard, 99_999_990+n/1000)
		l.Index = uint64(n%1000 + 1)
		want = append(want, l)
	}
	shuffled := slices.Concat(want, lettersOf(len(want), 100, 10))
	rand.New(rand.NewPCG(1, 2)).Shuffle(len(shuffled), func(i, j int) {
		shuffled[i], shuffled[j] = shuffled[j], shuffled[i]
	})
	add(t, s, shuffled...)

	var got []Letter
	for l, err := range s.InLogOrder(Spilled) {
		if err != nil {
			t.Fatal(err)
		}
		got = append(got, l)
		if len(got)%5000 == 0 { // as a handover does; compaction then moves the others
			if err := s.Delivered(t.Context(), idsOf(got)...); err != nil {
				t.Fatal(err)
			}
		}
	}
	if !slices.EqualFunc(got, want, same) {
		t.Errorf("got %d letters, want %d in the order of the log", len(got), len(want))
	}
}

func TestLogBytesDoNotExceedThoseOfTheLog(t *testing.T) {
	random := rand.New(rand.NewPCG(3, 4))
	payloads := map[string]func(n int) string{
		"tiny": func(n int) string { return fmt.Sprint(n) },
		"text": func(n int) string {
			return fmt.Sprintf(`{"n":%d,"text":"order %d was shipped to customer %d"}`, n, n*7919, n%97)
		},
		"padded": func(n int) string { return fmt.Sprintf(`{"n":%02000d}`, n) },
		"hex": func(int) (text string) {
			for range 30 {
				text += fmt.Sprintf("%016x", random.Uint64())
			}
			return text
		},
	}
	for name, payload := range payloads {
		for _, compress := range []bool{false, true} {
			codec, err := segment.NewCodec(compress)
			if err != nil {
				t.Fatal(err)
			}
			inLog := segment.Group{Codec: codec}
			inLog.Reset(1, 1)
			letters := lettersAs(Spilled, lettersOf(0, 1000, 1))
			for n := range letters {
				letters[n].Payload = []byte(payload(n))
				inLog.Add(letters[n].Payload)
			}
			want := int64(len(inLog.Seal(segment.HeaderBytes, 0, 1)))

			disk := vfstest.NewDisk()
			s := openStore(t, disk, Options{Codec: codec})
			for group := range slices.Chunk(letters, 250) {
				add(t, s, group...)
			}
			got := s.Stats().Of(Spilled).LogBytes
			least := want - segment.GroupOverheadBytes
			if compress {
				least = min(want/2, want-int64(len(letters))*compressedOverhead)
			}
			if got > want || got < least {
				t.Errorf("%s, compressed %v: %d bytes, want %d to %d", name, compress, got, least, want)
			}
			reopened := openStore(t, disk.Clone(), Options{Codec: codec})
			if again := reopened.Stats().Of(Spilled).LogBytes; again != got {
				t.Errorf("%s, compressed %v: %d bytes after a restart, and %d before", name, compress, again, got)
			}
		}
	}
}
