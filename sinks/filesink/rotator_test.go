package filesink

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/weir-agent/weir/sinks"
)

// rotators do to "out" what logrotate does. Each leaves the earlier lines in "out.1".
func rotators() map[string]func(*dirFS) error {
	copyOut := func(d *dirFS) error {
		text, err := d.root.ReadFile("out")
		return errors.Join(err, d.root.WriteFile("out.1", text, 0o600))
	}
	return map[string]func(*dirFS) error{
		"nocreate":     func(d *dirFS) error { return d.root.Rename("out", "out.1") },
		"create":       func(d *dirFS) error { return errors.Join(d.root.Rename("out", "out.1"), emptyOut(d)) },
		"compress":     func(d *dirFS) error { return errors.Join(copyOut(d), d.root.Remove("out"), emptyOut(d)) },
		"copytruncate": func(d *dirFS) error { return errors.Join(copyOut(d), emptyOut(d)) },
	}
}

func emptyOut(d *dirFS) error { return d.root.WriteFile("out", nil, 0o600) }

func deliverRange(t *testing.T, s *Sink, from, to int) {
	t.Helper()
	if out := s.Deliver(t.Context(), numbered(from, to)); out[0].Verdict != sinks.Delivered {
		t.Fatalf("%+v", out[0])
	}
}

// wantOnce checks that the rotation and the output together have the first n records.
func wantOnce(t *testing.T, d *dirFS, n int) {
	t.Helper()
	var want []string
	for _, r := range numbered(0, n).Records {
		want = append(want, string(r.Payload))
	}
	wantNames(t, d, "out", "out.1")
	lines := append(content(t, d, "out.1"), content(t, d, "out")...)
	if got := strings.Fields(strings.Join(lines, " ")); !slices.Equal(got, want) {
		t.Errorf("got %.12q, want %.12q", got, want)
	}
}

func TestARotationAtAnyStepRepeatsNothing(t *testing.T) {
	for name, rotate := range rotators() {
		for step, op := range []string{"openread out", "write out", "openread out", "sync out"} {
			if copies := name == "compress" || name == "copytruncate"; copies && step == 2 {
				continue // docs/sinks/file.md: a whole copy between a write and its check has the lines too
			}
			t.Run(fmt.Sprint(name, " at step ", step), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					d := newDirFS(t, t.TempDir())
					s := mustNew(t, Options{FS: d, journalFS: newDirFS(t, t.TempDir()), Format: FormatLines})
					deliverRange(t, s, 0, 2)
					at := 0
					d.setFail(func(got string) error {
						at++
						if at != step+1 {
							return nil
						}
						if got != op {
							t.Errorf("the step is %q, want %q", got, op)
						}
						return rotate(d)
					})
					deliverRange(t, s, 2, 4)
					deliverRange(t, s, 0, 6)
					wantOnce(t, d, 6)
				})
			})
		}
	}
}

func TestARotationWhileStoppedRepeatsNothing(t *testing.T) {
	for name, rotate := range rotators() {
		for _, inWrite := range []bool{false, true} {
			if inWrite && !strings.HasSuffix(name, "create") {
				continue // nothing proves that a copy is of that file
			}
			d, journal := newDirFS(t, t.TempDir()), newDirFS(t, t.TempDir())
			o := Options{FS: d, journalFS: journal, Format: FormatLines}
			s := mustNew(t, o)
			deliverRange(t, s, 0, 2)
			d.setFail(func(op string) error {
				if inWrite && op == "sync out" { // the journal ends as at a kill
					journal.setFail(func(string) error { return syscall.EIO })
				}
				return nil
			})
			deliverRange(t, s, 2, 4)
			if err := errors.Join(s.Close(), rotate(d)); err != nil {
				t.Fatal(err)
			}
			d.setFail(nil)
			journal.setFail(nil)
			deliverRange(t, mustNew(t, o), 0, 6)
			wantOnce(t, d, 6)
		}
	}
}

func TestAnEmptyOutputThatIsRotatedGetsNoLines(t *testing.T) {
	d := newDirFS(t, t.TempDir())
	s := mustNew(t, Options{FS: d, Format: FormatLines})
	if err := rotators()["create"](d); err != nil {
		t.Fatal(err)
	}
	d.takeLog()
	mustDeliver(t, s, "one")
	if log := d.takeLog(); slices.Contains(log, "truncate out") {
		t.Errorf("the rotated file was written: %q", log)
	}
	wantLines(t, d, "out", "one")
}

func TestTheSinkDoesNotRotateARotatorsNewFile(t *testing.T) {
	d := newDirFS(t, t.TempDir())
	s := mustNew(t, Options{FS: d, Format: FormatLines, RotateBytes: 1})
	deliverRange(t, s, 0, 2)
	if err := rotators()["create"](d); err != nil {
		t.Fatal(err)
	}
	deliverRange(t, s, 2, 4)
	wantOnce(t, d, 4)
}
