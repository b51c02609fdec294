package deadletter

import (
	"iter"
	"slices"
	"testing"

	"github.com/weir-agent/weir/internal/test/vfstest"
)

// parkedStore returns a store with some parked letters of one shard, in one file.
func parkedStore(t *testing.T) (*Store, *beforeOpen, []Letter) {
	t.Helper()
	disk := &beforeOpen{FS: vfstest.NewDisk()}
	s := openStore(t, disk, Options{})
	letters := lettersOf(0, 5, 100)
	for i := range letters {
		letters[i].Shard = 0
		letters[i].Parked = true
	}
	add(t, s, letters...)
	return s, disk, letters
}

// rewrite moves the letters of s to a new file. It calls begun once nothing can prevent that any more.
func rewrite(t *testing.T, s *Store, disk *beforeOpen, begun func()) {
	t.Helper()
	disk.run = begun
	if err := s.Rewrite(t.Context()); err != nil {
		t.Error(err)
	}
}

// The retry queue takes a letter that is not found for dropped, and sends the next one of its key.
func TestAReadFindsTheLettersThatACopyUnderWayMoves(t *testing.T) {
	s, disk, want := parkedStore(t)
	refs := s.Waiting(func(Ref, *Letter) bool { return true })
	var got []*Letter
	var err error
	lookedUp, copied, read := make(chan struct{}), make(chan struct{}), make(chan struct{})
	rewrite(t, s, disk, func() {
		disk.run = func() {
			close(lookedUp)
			<-copied
		}
		go func() {
			got, err = s.ReadWaiting(refs, 1<<20)
			close(read)
		}()
		<-lookedUp
	})
	close(copied)
	<-read
	isSame := func(got *Letter, want Letter) bool { return got != nil && same(*got, want) }
	if err != nil || !slices.EqualFunc(got, want, isSame) {
		t.Errorf("got %.300v, %v, want all %d letters", got, err, len(want))
	}
}

func TestAListHasEachLetterOnceThatACopyUnderWayMoves(t *testing.T) {
	s, disk, want := parkedStore(t)
	next, stop := iter.Pull2(s.List())
	defer stop()
	var got []Letter
	takeNext := func() bool {
		l, err, ok := next()
		if err != nil {
			t.Error(err)
		}
		if ok {
			got = append(got, l)
		}
		return ok
	}
	rewrite(t, s, disk, func() { takeNext() })
	for more := true; more; {
		more = takeNext()
	}
	if !slices.EqualFunc(got, want, same) {
		t.Errorf("got the letters %v, want %v", idsOf(got), idsOf(want))
	}
}

// A retry that fails stores its letter again, at the end of the newest file.
func TestAListHasEachLetterOnceThatIsRefusedMeanwhile(t *testing.T) {
	const letters = 6
	for _, files := range []int{1, 2, letters} {
		for refuseFrom := 1; refuseFrom <= letters; refuseFrom++ {
			want := lettersAs(Failed, lettersOf(0, letters, 100))
			s := storeInFiles(t, want, files)
			var got []Letter
			for l, err := range s.List() {
				succeed(t, err)
				got = append(got, l)
				if len(got) >= refuseFrom {
					succeed(t, s.Refused(t.Context(), want...))
				}
			}
			if !slices.EqualFunc(got, want, same) {
				t.Errorf("%d files, refusals from letter %d on: got %d letters, want each of the %d once",
					files, refuseFrom, len(got), letters)
			}
		}
	}
}

// storeInFiles returns a store that has the letters in that many files. Later writes go to the last of them.
func storeInFiles(t *testing.T, letters []Letter, files int) *Store {
	t.Helper()
	disk := vfstest.NewDisk()
	var s *Store
	for part := range slices.Chunk(letters, len(letters)/files) {
		if s != nil {
			closeStore(t, s)
		}
		s = openStore(t, disk, Options{})
		add(t, s, part...)
	}
	return s
}
