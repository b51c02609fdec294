package vfstest

import (
	"maps"
	"math/rand/v2"
)

// Keep selects which unsynced changes an image contains.
type Keep int

const (
	// KeepSome keeps a random subset, determined by Choice.Seed.
	KeepSome Keep = iota
	// KeepNone keeps nothing that was not synced.
	KeepNone
	// KeepAll keeps everything, except bytes that a failed sync has dropped.
	KeepAll
)

// Choice selects one of the images that a power cut could leave. The same choice and disk history
// always produce the same image.
type Choice struct {
	Keep Keep
	Seed uint64 // for KeepSome
	// Garbage lets KeepSome replace parts of an unsynced write with random bytes. Bytes outside the
	// write are never affected.
	Garbage bool
	// BothNames lets KeepSome keep both names after an unsynced rename within a directory. This can
	// happen when vfs.Dir falls back to link and unlink.
	BothNames bool
}

// Image returns a state that a power cut at this moment could leave. d is not affected.
//
// An image is the synced state plus a subset of the unsynced changes. Each sector of a write is
// kept, lost or garbage. If the write extended the file, the file has the old size, the new size,
// or ends at a sector boundary in between. Each truncation, preallocation and directory change is
// kept or lost. These choices are independent, even where a journalling file system would order
// them. Everything in the image is durable.
//
// Image visits every file, and copies those with unsynced changes.
func (d *Disk) Image(choice Choice) *Disk {
	d.mu.Lock()
	defer d.mu.Unlock()
	im := &imager{choice: choice, clones: map[*node]*node{}, odds: odds{writes: 1, sizes: 1, names: 1}}
	if choice.Keep == KeepSome {
		r := rand.New(rand.NewPCG(choice.Seed, 0))
		im.odds = odds{writes: pickOdds(r), sizes: pickOdds(r), names: pickOdds(r)}
	}
	out := &Disk{nodes: d.nodes, capacity: d.capacity, locked: map[*node]bool{}}
	out.root = im.node(d.root)
	for _, n := range im.clones {
		out.used += n.alloc
	}
	return out
}

// Crash is Halt, then Image.
func (d *Disk) Crash(choice Choice) *Disk {
	d.Halt()
	return d.Image(choice)
}

// Kill halts d and returns the state after a process crash: all writes are visible, unsynced
// changes remain unsynced, and locks are released.
func (d *Disk) Kill() *Disk {
	d.Halt()
	return d.Clone()
}

// Halt makes every later operation fail with ErrCrashed, on open files, too. Images can still
// be taken and files inspected.
func (d *Disk) Halt() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.crashed = true
}

// Clone returns an independent copy, with the same unsynced changes and no locks.
func (d *Disk) Clone() *Disk {
	d.mu.Lock()
	defer d.mu.Unlock()
	return &Disk{
		root: cloner{}.node(d.root), nodes: d.nodes,
		capacity: d.capacity, used: d.used, locked: map[*node]bool{},
	}
}

// odds are the probabilities of keeping each kind of change. They are drawn per image, so that some
// images keep most changes of one kind and few of another.
type odds struct{ writes, sizes, names float64 }

func pickOdds(r *rand.Rand) float64 {
	return [...]float64{0, 0.1, 0.5, 0.5, 0.9, 1}[r.IntN(6)]
}

// One in oneGarbageIn lost sectors becomes garbage.
const oneGarbageIn = 4

type imager struct {
	choice Choice
	odds   odds
	clones map[*node]*node
}

// node returns the image of n. The choices for a node depend on the seed and on its id alone.
func (im *imager) node(n *node) *node {
	if clone := im.clones[n]; clone != nil {
		return clone
	}
	clone := &node{id: n.id, isDir: n.isDir, named: true}
	im.clones[n] = clone
	if !n.isDir {
		clone.durable = im.content(n)
		clone.now = clone.durable.share()
		clone.alloc = min(n.alloc, clone.now.size)
		return clone
	}
	names := n.durableNames
	if len(n.moves) > 0 && im.choice.Keep != KeepNone {
		names = maps.Clone(names)
		r := im.rand(n)
		for i := range n.moves {
			m := n.moves[i]
			if im.choice.Keep == KeepAll {
				m.apply(names)
			} else if r.Float64() < im.odds.names {
				if im.choice.BothNames && r.IntN(2) == 0 {
					m.from = ""
				}
				m.apply(names)
			}
		}
	}
	clone.names = make(map[string]*node, len(names))
	for name, child := range names {
		clone.names[name] = im.node(child)
	}
	clone.durableNames = maps.Clone(clone.names)
	return clone
}

func (im *imager) rand(n *node) *rand.Rand {
	return rand.New(rand.NewPCG(im.choice.Seed, n.id))
}

func (im *imager) content(n *node) content {
	c := n.durable.share()
	if len(n.changes) == 0 || im.choice.Keep == KeepNone {
		return c
	}
	r := im.rand(n)
	size := c.size
	for i := range n.changes {
		ch := &n.changes[i]
		if len(ch.data) > 0 {
			size = max(size, im.sizeOfWrite(r, ch, size))
			im.write(r, &c, ch)
			continue
		}
		if im.choice.Keep == KeepAll || r.Float64() < im.odds.sizes {
			size = ch.resize(size)
			if ch.cut {
				c.setSize(size)
			}
		}
	}
	c.setSize(size)
	return c
}

// sizeOfWrite chooses the file size that survives an extending write.
func (im *imager) sizeOfWrite(r *rand.Rand, ch *change, size int64) int64 {
	end := ch.off + int64(len(ch.data))
	switch {
	case end <= size || im.choice.Keep == KeepAll:
		return end
	case r.Float64() >= im.odds.sizes:
		return size
	case r.IntN(4) > 0:
		return end
	}
	sectors := (end - ch.off + SectorBytes - 1) / SectorBytes
	return min(end, (ch.off/SectorBytes+1+r.Int64N(sectors))*SectorBytes)
}

// write applies the pieces of a write that survive.
func (im *imager) write(r *rand.Rand, c *content, ch *change) {
	if im.choice.Keep == KeepAll {
		c.writeAt(ch.data, ch.off)
		return
	}
	for at := 0; at < len(ch.data); {
		off := ch.off + int64(at)
		n := min(len(ch.data)-at, int(SectorBytes-off%SectorBytes))
		switch {
		case r.Float64() < im.odds.writes:
			c.writeAt(ch.data[at:at+n], off)
		case im.choice.Garbage && r.IntN(oneGarbageIn) == 0:
			junk := make([]byte, n)
			for i := range junk {
				junk[i] = byte(r.Uint32())
			}
			c.writeAt(junk, off)
		}
		at += n
	}
}
