package lines

import (
	"bufio"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
)

func TestTextAsProgramsWriteIt(t *testing.T) {
	want := []string{"Zoë", "上"} // in UTF-16, 上 has the byte of a line feed
	for name, c := range map[string]struct {
		encoding, text string
		want           []string
	}{
		"LF":               {"", "Zoë\n上\n", want},
		"no last ending":   {"", "Zoë\n上", want},
		"BOM and CRLF":     {"", "\xef\xbb\xbfZoë\r\n\r\n上\r\r\n", want},
		"CR":               {"", "Zoë\r上\r", want},
		"UTF-16LE":         {"latin1", "\xff\xfeZ\x00o\x00\xeb\x00\r\x00\n\x00\x0a\x4e", want},
		"UTF-16BE":         {"", "\xfe\xff\x00Z\x00o\x00\xeb\x00\n\x4e\x0a\x00\n", want},
		"stated UTF-16":    {"utf-16", "Z\x00o\x00\xeb\x00\n\x00\x0a\x4e", want},
		"legacy":           {"Shift_JIS", "\x8f\xe3\r\n", want[1:]},
		"CR within a line": {"", "1%\r2%\n", []string{"1%\r2%"}},
		"not UTF-8":        {"", "Zo\xeb\n", []string{"Zo\xeb"}},
		"not in its own":   {"shift_jis", "a\x8f\n", []string{"a\x8f"}},
		"a real U+FFFD":    {"utf-16le", "\xfd\xff", []string{"\ufffd"}},
	} {
		e, err := Lookup(c.encoding)
		if err != nil {
			t.Fatal(err)
		}
		var split, scanned []string
		detected, mark := e.Detect([]byte(c.text))
		for line := range detected.Split([]byte(c.text[mark:]), true) {
			split = append(split, string(line))
		}
		in := bufio.NewScanner(iotest.OneByteReader(strings.NewReader(c.text)))
		for in.Split(e.Scan(bufio.MaxScanTokenSize)); in.Scan(); {
			scanned = append(scanned, in.Text())
		}
		for _, got := range [][]string{split, scanned} {
			if got = slices.DeleteFunc(got, func(s string) bool { return s == "" }); !slices.Equal(got, c.want) {
				t.Errorf("%s: got %q, want %q", name, got, c.want)
			}
		}
	}
}

func TestWholeCutsNoCharacter(t *testing.T) {
	for encoding, c := range map[string]struct{ first, second string }{
		"": {"€", "😀"}, "utf-16le": {"a\x00", "\x3d\xd8\x00\xde"}, "gb18030": {"\xc9\xcf", "\x94\x39\xfc\x36"},
	} {
		e, _ := Lookup(encoding)
		for n := range len(c.second) {
			if got := e.Whole([]byte(c.first + c.second[:n])); got != len(c.first) {
				t.Errorf("%q with %d more bytes: %d", encoding, n, got)
			}
		}
		if all := []byte(c.first + c.second); e.Whole(all) != len(all) {
			t.Errorf("%q: a complete text is cut", encoding)
		}
	}
}
