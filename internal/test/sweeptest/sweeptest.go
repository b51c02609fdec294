// Package sweeptest checks a step that changes a disk. It runs the step once for each of its
// operations, and lets that operation fail, or cuts the power there.
package sweeptest

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab/vfs"
)

// A Sweep describes a step. Run checks that it reports each failure, and that what it has done is
// durable when it succeeds.
type Sweep struct {
	// Start is the disk before the step, or nil for an empty one. Each run gets a clone.
	Start *vfstest.Disk
	// Step runs in a synctest bubble.
	Step func(fsys vfs.FS) error
	// Invariant, if not nil, must accept whatever a power cut leaves after any run.
	Invariant func(image *vfstest.Disk) error
}

// Run performs the sweep, and returns the disk of the run without a fault.
func (s Sweep) Run(t *testing.T) *vfstest.Disk {
	t.Helper()
	for at := 1; ; at++ {
		disk, fired, err := s.runWith(t, vfstest.Fault{Kinds: vfstest.Mutating, At: at, Err: syscall.EIO})
		if len(fired) == 0 {
			if err != nil || at == 1 {
				t.Fatalf("without a fault, the step makes %d changes and returns %v", at-1, err)
			}
			WantDurable(t, disk)
			return disk
		}
		if err == nil {
			t.Fatalf("the failure of operation %d, %v, was not reported", at, fired[0].Op)
		}
		if s.Invariant != nil {
			_, _, _ = s.runWith(t, vfstest.Fault{Kinds: vfstest.Mutating, At: at, Crash: true})
		}
	}
}

// images is the number of power cuts that the invariant is checked on after each run.
const images = 8

func (s Sweep) runWith(t *testing.T, fault vfstest.Fault) (disk *vfstest.Disk, fired []vfstest.Firing, err error) {
	t.Helper()
	disk = vfstest.NewDisk()
	if s.Start != nil {
		disk = s.Start.Clone()
	}
	injector := vfstest.NewInjector(disk)
	injector.Add(fault)
	synctest.Test(t, func(*testing.T) { err = s.Step(injector) })
	if s.Invariant == nil {
		return disk, injector.Fired(), err
	}
	choices := []vfstest.Choice{{Keep: vfstest.KeepNone}, {Keep: vfstest.KeepAll}}
	for len(choices) < images {
		choices = append(choices, vfstest.Choice{Seed: uint64(fault.At*images + len(choices))})
	}
	for _, choice := range choices {
		if broken := s.Invariant(disk.Image(choice)); broken != nil {
			t.Fatalf("after %+v and a power cut with %+v: %v", injector.Fired(), choice, broken)
		}
	}
	return disk, injector.Fired(), err
}

// WantDurable checks that a power cut would change no file that the disk has. It may bring back
// removed ones, and take locks.
func WantDurable(t *testing.T, disk *vfstest.Disk) {
	t.Helper()
	image := disk.Image(vfstest.Choice{Keep: vfstest.KeepNone})
	for _, name := range disk.Names() {
		if strings.HasSuffix(strings.ToLower(name), "lock") {
			continue
		}
		want, _ := disk.Bytes(name) // a directory has none
		got, _ := image.Bytes(name)
		if !slices.Contains(image.Names(), name) || !bytes.Equal(got, want) {
			t.Errorf("%s is not durable", name)
		}
	}
}

// Write durably creates a file, and its directory if necessary.
func Write(t *testing.T, disk *vfstest.Disk, name, text string) {
	t.Helper()
	err := vfs.WriteFile(disk, name, func(f vfs.File) error {
		_, err := f.WriteAt([]byte(text), 0)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

// Holds returns an invariant: each of the texts is in some file.
func Holds(texts ...string) func(*vfstest.Disk) error {
	return func(image *vfstest.Disk) error {
		for _, text := range texts {
			hasText := func(name string) bool {
				content, _ := image.Bytes(name) // a directory has none
				return bytes.Contains(content, []byte(text))
			}
			if !slices.ContainsFunc(image.Names(), hasText) {
				return fmt.Errorf("%.40q is in none of %v", text, image.Names())
			}
		}
		return nil
	}
}
