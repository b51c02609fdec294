package secretfile

import (
	"errors"
	"testing"
)

func TestEveryWayOfSavingGivesTheSameTextOrIsNamed(t *testing.T) {
	for _, saved := range []string{"ab\ncd\n", BOM + "ab\ncd\n", "ab\r\ncd\r\n", BOM + "ab\r\ncd\n"} {
		if got, err := Clean([]byte(saved)); err != nil || string(got) != "ab\ncd\n" {
			t.Errorf("%q: got %q, %v", saved, got, err)
		}
	}
	for _, saved := range []string{"\xff\xfea\x00", "\xfe\xff\x00a", "a\x00b\x00", "\x00a\x00b"} {
		if _, err := Clean([]byte(saved)); !errors.Is(err, ErrUTF16) {
			t.Errorf("%q: got %v", saved, err)
		}
	}
	if _, err := Read("/dev/zero"); err == nil {
		t.Error("an endless file was read")
	}
}
