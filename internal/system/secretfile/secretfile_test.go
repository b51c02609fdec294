package secretfile

import "testing"

func TestEveryWayOfSavingGivesTheSameText(t *testing.T) {
	for _, saved := range []string{
		"aé\nb\n", "\ufeffaé\nb\n", "aé\r\nb\r\n", "\ufeffaé\r\nb\n",
		"\xff\xfea\x00\xe9\x00\r\x00\n\x00b\x00\n\x00", "\xfe\xff\x00a\x00\xe9\x00\n\x00b\x00\r\x00\n",
	} {
		if got, err := Clean([]byte(saved)); err != nil || string(got) != "aé\nb\n" {
			t.Errorf("%q: got %q, %v", saved, got, err)
		}
	}
}

func TestBytesWithoutAMarkStayAsTheyAre(t *testing.T) {
	for _, saved := range []string{"", "a", "\xff", "a\x00b\x00", "\xe9\xff\xfe"} {
		if got, err := Clean([]byte(saved)); err != nil || string(got) != saved {
			t.Errorf("%q: got %q, %v", saved, got, err)
		}
	}
}

func TestAnEndlessFileIsRefused(t *testing.T) {
	if _, err := Read("/dev/zero"); err == nil {
		t.Error("an endless file was read")
	}
}
