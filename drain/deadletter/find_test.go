package deadletter

import (
	"errors"
	"strings"
	"testing"

	"github.com/weir-agent/weir/internal/test/vfstest"
)

func TestFindComparesEveryDigitOfAPrefix(t *testing.T) {
	s := openStore(t, vfstest.NewDisk(), Options{})
	letters := lettersOf(0, 3, 10)
	add(t, s, letters...)
	want := letters[1].ID
	digits := strings.TrimPrefix(want.String(), "sha256:")
	for n := minPrefixDigits; n <= len(digits); n++ {
		for _, last := range "0123456789abcdef" {
			prefix := digits[:n-1] + string(last)
			got, err := s.Find(prefix)
			matches := prefix == digits[:n]
			if matches && (err != nil || got != want) {
				t.Errorf("%s: got %v, %v", prefix, got, err)
			}
			if !matches && !errors.Is(err, ErrNotFound) {
				t.Errorf("%s: got the error %v, want ErrNotFound", prefix, err)
			}
		}
	}
}
