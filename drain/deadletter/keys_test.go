package deadletter

import (
	"bytes"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/weir-agent/weir/internal/delivery/threshold"
	"github.com/weir-agent/weir/internal/storage/segment"
	"github.com/weir-agent/weir/internal/test/vfstest"
)

func keyed(t *testing.T, keys ...byte) Options {
	var all [][]byte
	for _, k := range keys {
		all = append(all, bytes.Repeat([]byte{k}, segment.KeyBytes))
	}
	codec, err := segment.NewCodec(false, all...)
	if err != nil {
		t.Fatal(err)
	}
	return Options{Codec: codec}
}

// Letters whose key is missing are no damage, and do not keep later files from being removed. With the
// key they are back, and after Rewrite they no longer need it.
func TestLettersOutliveTheirKey(t *testing.T) {
	disk, want := vfstest.NewDisk(), lettersOf(0, 10, 100)
	s := openStore(t, disk, keyed(t, 1))
	add(t, s, want...)
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}

	opts := keyed(t, 2)
	s = openStore(t, disk, opts)
	s.fileBytes = 1
	for i := range 20 {
		l := letter(100+i, 100)
		add(t, s, l)
		if _, err := s.Drop(t.Context(), l.ID); err != nil {
			t.Fatal(err)
		}
	}
	_, bad := list(s)
	if st := s.Stats(); st.Letters > 0 || st.Damages > 0 || st.Files > 2 || len(bad) == 0 ||
		!strings.Contains(bad[0].Error(), "encrypted with the key") {
		t.Errorf("without the key: %+v, %v", st, bad)
	}

	s.fileBytes = int64(threshold.QueueFileBytes.Default())
	ring := [][]byte{bytes.Repeat([]byte{2}, segment.KeyBytes), bytes.Repeat([]byte{1}, segment.KeyBytes)}
	err := errors.Join(opts.Codec.AddKeys(ring...), s.Reread(t.Context()), s.Rewrite(t.Context()), s.Close())
	if err != nil {
		t.Fatal(err)
	}
	if got, bad := list(openStore(t, disk, keyed(t, 2))); len(bad) > 0 || !slices.EqualFunc(got, want, same) {
		t.Errorf("with only the new key: %d letters, %v", len(got), bad)
	}
}
