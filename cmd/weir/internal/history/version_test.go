package history

import (
	"bytes"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/test/vfstest"
)

func TestLaterVersionIsLeftAlone(t *testing.T) {
	disk, now := vfstest.NewDisk(), time.Now()
	add := func() (file []byte, opened error) {
		h, opened := Open(disk) // h is usable even after an error
		now = now.Add(Step)
		if err := h.Add(now, Sample{1}); err != nil || len(h.Since(now.Add(-Step), now)) != 1 {
			t.Fatalf("the sample was not kept: %v", err)
		}
		file, err := disk.Bytes(fileName)
		if err := errors.Join(err, h.Close()); err != nil {
			t.Fatal(err)
		}
		return file, opened
	}
	file, err := add()
	if err != nil || !bytes.HasSuffix(file, []byte("weir-history\x01\x00\x00\x00")) {
		t.Fatalf("the file does not end with its version: %v", err)
	}
	file[len(file)-4] = 2
	if err := disk.Overwrite(fileName, 0, file); err != nil {
		t.Fatal(err)
	}
	after, err := add()
	if err == nil || !strings.Contains(err.Error(), "version 2") || !bytes.Equal(after, file) {
		t.Errorf("got %v, want an error that names version 2, and an unchanged file", err)
	}
}

func TestAnotherProgramsFileIsLeftAlone(t *testing.T) {
	for content, isOurs := range map[string]bool{
		"ls -l\n":                          false,
		strings.Repeat("ls -l\n", 100_000): false,
		"":                                 true,
		strings.Repeat("\x00", 4096):       true, // what a power cut can leave
	} {
		disk := vfstest.NewDisk()
		file, err := disk.Create(fileName)
		if err != nil {
			t.Fatal(err)
		}
		_, err = file.WriteAt([]byte(content), 0)
		h, opened := Open(disk)
		if err := errors.Join(err, file.Close(), h.Add(time.Now(), Sample{1}), h.Close()); err != nil {
			t.Fatal(err)
		}
		after, _ := disk.Bytes(fileName)
		if changed := string(after) != content; changed != isOurs || (opened == nil) != isOurs {
			t.Errorf("%.10q: changed: %v; Open returned %v", content, changed, opened)
		}
	}
}
