package vfstest

import (
	"fmt"
	"strings"
)

// Kind is a kind of operation, or a set of kinds joined by |.
type Kind uint32

// The operations of vfs.FS and vfs.File.
const (
	Create Kind = 1 << iota
	Open
	OpenRead
	Mkdir
	Rename
	Remove
	ReadDir
	SyncDir
	Lock
	Space
	ReadAt
	WriteAt
	Close
	SyncData
	Preallocate
	Truncate
	Size
	Links
)

// Mutating is the set of operations that can change the disk or make it durable. They are the only
// distinct crash points.
const Mutating = Create | Mkdir | Rename | Remove | SyncDir | Lock | WriteAt | SyncData | Preallocate | Truncate

func (k Kind) String() string {
	names := [...]string{
		"create", "open", "openread", "mkdir", "rename", "remove", "readdir", "syncdir", "lock", "space",
		"read", "write", "close", "syncdata", "preallocate", "truncate", "size", "links",
	}
	var set []string
	for i, name := range names {
		if k&(1<<i) != 0 {
			set = append(set, name)
		}
	}
	return strings.Join(set, "|")
}

// Op is one operation.
type Op struct {
	N        int    // 1 for the first operation of the injector
	Kind     Kind   // exactly one
	Name     string // for an open file, the name it was opened with
	To       string // the new name of a Rename
	Off, Len int64  // for ReadAt, WriteAt and Preallocate; for Truncate, Len is the size
	Err      error  // the result
}

// String returns the operation as one line of a trace, without its number.
func (o Op) String() string {
	line := o.Kind.String() + " " + o.Name
	switch o.Kind {
	case Rename:
		line += " " + o.To
	case ReadAt, WriteAt, Preallocate:
		line += fmt.Sprintf(" %d %d", o.Off, o.Len)
	case Truncate:
		line += fmt.Sprintf(" %d", o.Len)
	}
	if o.Err != nil {
		line += ": " + o.Err.Error()
	}
	return line
}

// Trace formats one line per operation, for comparison with a golden file. normalize, if not nil,
// is applied to names, but not to error texts.
func Trace(ops []Op, normalize func(name string) string) string {
	var b strings.Builder
	for _, o := range ops {
		if normalize != nil {
			o.Name = normalize(o.Name)
			if o.Kind == Rename {
				o.To = normalize(o.To)
			}
		}
		b.WriteString(o.String())
		b.WriteByte('\n')
	}
	return b.String()
}
