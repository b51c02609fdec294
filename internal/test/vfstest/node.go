package vfstest

import (
	"io"
	"maps"
)

// SectorBytes is the granularity at which a power cut tears an unsynced write.
const SectorBytes = 512

// content is a file's data: b, followed by zeros up to size. If shared is set, b is copied before
// the next write.
type content struct {
	b      []byte
	size   int64
	shared bool
}

// share returns a copy-on-write copy.
func (c *content) share() content {
	c.shared = true
	return *c
}

func (c *content) readAt(p []byte, off int64) (int, error) {
	if off >= c.size {
		return 0, io.EOF
	}
	n := int(min(int64(len(p)), c.size-off))
	var copied int
	if off < int64(len(c.b)) {
		copied = copy(p[:n], c.b[off:])
	}
	clear(p[copied:n])
	if n < len(p) {
		return n, io.EOF
	}
	return n, nil
}

func (c *content) writeAt(p []byte, off int64) {
	if len(p) == 0 {
		return
	}
	end := off + int64(len(p))
	c.own(int(end))
	copy(c.b[off:end], p)
	c.size = max(c.size, end)
}

// own makes b private and at least n bytes long.
func (c *content) own(n int) {
	had := len(c.b)
	n = max(n, had)
	switch {
	case c.shared || cap(c.b) < n:
		newCap := n
		if n > had {
			newCap = max(n, 2*had)
		}
		fresh := make([]byte, n, newCap)
		copy(fresh, c.b)
		c.b, c.shared = fresh, false
	case n > had:
		c.b = c.b[:n]
		clear(c.b[had:])
	}
}

func (c *content) setSize(n int64) {
	if n < int64(len(c.b)) {
		c.b = c.b[:n]
	}
	c.size = n
}

// change is an immutable, unsynced file change. It is a write if data is not empty. Otherwise it is
// a resize, which can shrink the file only if cut is set.
type change struct {
	off  int64
	data []byte
	size int64
	cut  bool
}

// move is an unsynced directory change that links node as name, or unlinks it if gone is set. A
// rename within a directory is a single move, with the old name in from.
type move struct {
	name, from string
	node       *node
	gone       bool
}

func (m *move) apply(names map[string]*node) {
	if m.from != "" && names[m.from] == m.node {
		delete(names, m.from)
	}
	switch {
	case !m.gone:
		names[m.name] = m.node
	case names[m.name] == m.node:
		delete(names, m.name)
	}
}

// node is a file or directory. It is guarded by its disk's mutex.
type node struct {
	id    uint64 // seeds an image's choices, so that traversal order does not matter
	isDir bool

	// For a file: the visible contents, the durable contents, and the changes between them.
	now, durable content
	changes      []change
	settled      int   // number of changes already synced or dropped
	alloc        int64 // bytes [0, alloc) are allocated
	named        bool  // still linked, so it counts as used space

	// For a directory: the same for its entries.
	names, durableNames map[string]*node
	moves               []move
	settledMoves        int
}

func (n *node) change(c change) {
	n.changes = append(n.changes, c)
	if len(c.data) > 0 {
		n.now.writeAt(c.data, c.off)
		return
	}
	n.now.setSize(c.resize(n.now.size))
}

// resize returns the file size after c, which must not be a write.
func (c *change) resize(size int64) int64 {
	if c.cut {
		return c.size
	}
	return max(size, c.size)
}

// mark returns a mark that covers the changes so far, for settle.
func (n *node) mark() int { return n.settled + len(n.changes) }

// settle makes the changes before mark durable. With drop, they stay visible but never become
// durable. Its cost is proportional to their size.
func (n *node) settle(mark int, drop bool) {
	count := max(mark-n.settled, 0)
	for _, c := range n.changes[:count] {
		switch {
		case drop:
		case len(c.data) > 0:
			n.durable.writeAt(c.data, c.off)
		default:
			n.durable.setSize(c.resize(n.durable.size))
		}
	}
	n.settled += count
	n.changes = n.changes[count:]
	if len(n.changes) == 0 {
		n.changes = nil
	}
}

func (n *node) move(m move) {
	m.apply(n.names)
	n.moves = append(n.moves, m)
}

func (n *node) markMoves() int { return n.settledMoves + len(n.moves) }

func (n *node) settleMoves(mark int) {
	count := max(mark-n.settledMoves, 0)
	for i := range n.moves[:count] {
		n.moves[i].apply(n.durableNames)
	}
	n.settledMoves += count
	n.moves = n.moves[count:]
	if len(n.moves) == 0 {
		n.moves = nil
	}
}

// cloner copies a tree. Files share their bytes until one side writes.
type cloner map[*node]*node

func (c cloner) node(n *node) *node {
	if clone := c[n]; clone != nil {
		return clone
	}
	clone := new(node)
	*clone = *n
	c[n] = clone
	n.changes = n.changes[:len(n.changes):len(n.changes)] // so that an append on either side reallocates
	clone.changes = n.changes
	clone.now, clone.durable = n.now.share(), n.durable.share()
	if !n.isDir {
		return clone
	}
	clone.names, clone.durableNames = c.names(n.names), c.names(n.durableNames)
	clone.moves = make([]move, len(n.moves))
	for i, m := range n.moves {
		m.node = c.node(m.node)
		clone.moves[i] = m
	}
	return clone
}

func (c cloner) names(names map[string]*node) map[string]*node {
	clones := maps.Clone(names)
	for name, n := range names {
		clones[name] = c.node(n)
	}
	return clones
}
