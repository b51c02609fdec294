package vfstest

import (
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"

	"github.com/weir-agent/weir/wab/vfs"
)

// The methods in this file inspect a disk, or damage it as failing media or a faulty tool would.
// They bypass the Injector, need no free space, work on a halted disk, and are immediately durable.

// Names returns the paths of all files and directories except the root, sorted by name.
func (d *Disk) Names() []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return appendNames(nil, "", d.root)
}

func appendNames(list []string, prefix string, dir *node) []string {
	for _, base := range slices.Sorted(maps.Keys(dir.names)) {
		name := path.Join(prefix, base)
		list = append(list, name)
		list = appendNames(list, name, dir.names[base])
	}
	return list
}

// Bytes returns a copy of a file as reads see it.
func (d *Disk) Bytes(name string) ([]byte, error) { return d.bytes(name, (*node).current) }

// DurableBytes returns a copy of a file's synced contents, even if its name is not synced.
func (d *Disk) DurableBytes(name string) ([]byte, error) { return d.bytes(name, (*node).onDisk) }

func (n *node) current() *content { return &n.now }
func (n *node) onDisk() *content  { return &n.durable }

func (d *Disk) bytes(name string, of func(*node) *content) ([]byte, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	n, err := d.lookupLocked(name)
	if err != nil {
		return nil, pathError("bytes", name, err)
	}
	c := of(n)
	if c.size > MaxFileBytes {
		return nil, pathError("bytes", name, fmt.Errorf("%d bytes", c.size))
	}
	p := make([]byte, c.size)
	copy(p, c.b)
	return p, nil
}

// lookupLocked finds a file, even on a halted disk.
func (d *Disk) lookupLocked(name string) (*node, error) {
	if !fs.ValidPath(name) || name == "." {
		return nil, fs.ErrInvalid
	}
	dir, err := find(d.root, path.Dir(name))
	if err != nil {
		return nil, err
	}
	n := dir.names[path.Base(name)]
	switch {
	case n == nil:
		return nil, fs.ErrNotExist
	case n.isDir:
		return nil, vfs.ErrNotRegular
	}
	return n, nil
}

// Overwrite writes p at off. It fails with fs.ErrInvalid rather than extend the file.
func (d *Disk) Overwrite(name string, off int64, p []byte) error {
	return d.damage("overwrite", name, off, int64(len(p)), func(c *content) { c.writeAt(p, off) })
}

// FlipBit inverts bit 0 to 7 of the byte at off.
func (d *Disk) FlipBit(name string, off int64, bit uint) error {
	return d.damage("flipbit", name, off, 1, func(c *content) {
		var b [1]byte
		c.readAt(b[:], off) // damage has checked the bounds
		b[0] ^= 1 << (bit % 8)
		c.writeAt(b[:], off)
	})
}

// ZeroSector zeroes the sector that contains off, without extending the file.
func (d *Disk) ZeroSector(name string, off int64) error {
	start := off - off%SectorBytes
	return d.damage("zerosector", name, off, 1, func(c *content) {
		c.writeAt(make([]byte, min(SectorBytes, c.size-start)), start)
	})
}

// Cut truncates a file to size.
func (d *Disk) Cut(name string, size int64) error {
	return d.damage("cut", name, size, 0, func(c *content) { c.setSize(size) })
}

// damage changes both the visible and the durable contents. Both must include [off, off+n).
func (d *Disk) damage(op, name string, off, n int64, change func(*content)) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	at, err := d.lookupLocked(name)
	if err != nil {
		return pathError(op, name, err)
	}
	at.settle(at.mark(), false)
	if off < 0 || n < 0 || off > at.now.size-n || off > at.durable.size-n {
		return pathError(op, name, fs.ErrInvalid)
	}
	change(&at.now)
	change(&at.durable)
	d.releaseLocked(at, min(at.alloc, at.now.size))
	return nil
}
