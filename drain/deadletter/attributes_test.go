package deadletter

import (
	"errors"
	"testing"

	"github.com/weir-agent/weir/internal/test/lyingfs"
	"github.com/weir-agent/weir/internal/test/vfstest"
)

// The marks of delivered letters are at the end of a file, where a size that is too small would hide them.
func TestWrongAttributesBringNoLetterBack(t *testing.T) {
	for _, lie := range lyingfs.All() {
		t.Run(string(lie), func(t *testing.T) {
			disk := lyingfs.New(vfstest.NewDisk(), lie)
			letters := lettersOf(0, 10, 100)
			s := openStore(t, disk, Options{})
			add(t, s, letters...)
			if err := errors.Join(s.Delivered(t.Context(), idsOf(letters[:5])...), s.Close()); err != nil {
				t.Fatal(err)
			}
			wantLetters(t, openStore(t, disk, Options{}), letters[5:])
		})
	}
}
