package weidasource

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"

	"github.com/weir-agent/weir/wab/vfs"
)

const (
	pageBytes       = 4096
	pageHeaderBytes = 32
	pageRecords     = (pageBytes - pageHeaderBytes) / digestBytes
	// maxPages limits the file to 64 MiB, and its index in memory to about 2 MiB.
	maxPages = 16 << 10
	// maxRoutes limits the pages of other peers that one append reads.
	maxRoutes = 16
)

// page is a header and a digest for each offset. A digest of zero stands for none.
type page [pageBytes]byte

func (p *page) digestAt(offset uint16) []byte { return p[pageHeaderBytes+int(offset)*digestBytes:] }

func (p *page) has(e entry) bool {
	return e.digest != 0 && binary.LittleEndian.Uint64(p.digestAt(e.offset)) == e.digest
}

// slot is where the file has a page.
type slot struct {
	number int64
	write  uint64 // the number of its last write
}

// digestFile has the digests of the records that were stored last. It needs no checksum, because a damaged digest
// matches no record. It is not safe for concurrent use.
type digestFile struct {
	dir    vfs.FS
	name   string
	file   vfs.File // nil until it could be opened
	closed bool

	slots  map[pageID]slot
	peers  map[uint64][]uint64 // of the slots, by pageID.positions
	free   []int64
	size   int64 // in pages
	writes uint64
	buffer page
}

// openDigestFile does no I/O. The first use opens the file, so that a hub can start on a full disk.
func openDigestFile(dir vfs.FS, source string) *digestFile {
	return &digestFile{
		dir: dir, name: fmt.Sprintf("source-weida-%016x", hash64(source)),
		slots: map[pageID]slot{}, peers: map[uint64][]uint64{},
	}
}

func (f *digestFile) ready() error {
	if f.closed {
		return fs.ErrClosed
	}
	if f.file != nil {
		return nil
	}
	file, err := f.dir.Open(f.name)
	if errors.Is(err, fs.ErrNotExist) {
		file, err = f.dir.Create(f.name)
	}
	if err != nil {
		return err
	}
	size, err := file.Size()
	if err := errors.Join(err, f.dir.SyncDir(".")); err != nil {
		return errors.Join(err, file.Close())
	}
	f.file = file
	f.size = min(size/pageBytes, maxPages)
	for number := range f.size {
		f.index(number)
	}
	return nil
}

// index reads the header of a page. A page that it cannot read is free.
func (f *digestFile) index(number int64) {
	var header [pageHeaderBytes]byte
	_, err := f.file.ReadAt(header[:], number*pageBytes)
	if err != nil || binary.LittleEndian.Uint64(header[:]) != digestsVersion {
		f.free = append(f.free, number)
		return
	}
	id := pageID{peer: binary.LittleEndian.Uint64(header[8:]), positions: binary.LittleEndian.Uint64(header[16:])}
	newest := slot{number: number, write: binary.LittleEndian.Uint64(header[24:])}
	if evicted, twice := f.slots[id]; twice {
		if evicted.write > newest.write {
			evicted, newest = newest, evicted
		}
		f.free = append(f.free, evicted.number)
	}
	f.setSlot(id, newest)
	f.writes = max(f.writes, newest.write)
}

func (f *digestFile) setSlot(id pageID, at slot) {
	if _, found := f.slots[id]; !found {
		f.peers[id.positions] = append(f.peers[id.positions], id.peer)
	}
	f.slots[id] = at
}

func (f *digestFile) deleteSlot(id pageID) {
	delete(f.slots, id)
	f.peers[id.positions] = slices.DeleteFunc(f.peers[id.positions], func(peer uint64) bool { return peer == id.peer })
	if len(f.peers[id.positions]) == 0 {
		delete(f.peers, id.positions)
	}
}

// alike returns id, and the pages that up to maxRoutes other peers have for the same positions.
func (f *digestFile) alike(id pageID) ([]pageID, error) {
	err := f.ready()
	pages := []pageID{id}
	for _, peer := range slices.Backward(f.peers[id.positions]) {
		if len(pages) > maxRoutes {
			break
		}
		if peer != id.peer {
			pages = append(pages, pageID{peer: peer, positions: id.positions})
		}
	}
	return pages, err
}

// read returns a page, which is valid until the next call. It is empty if it is unknown, and after an error.
func (f *digestFile) read(id pageID) (*page, error) {
	err := f.ready()
	at, found := f.slots[id]
	if err == nil && found {
		_, err = f.file.ReadAt(f.buffer[:], at.number*pageBytes)
	}
	if err != nil || !found {
		f.buffer = page{}
	}
	return &f.buffer, err
}

// add writes digests, without a sync. They replace those of other records at the same positions.
func (f *digestFile) add(d digests) error {
	if err := f.ready(); err != nil {
		return err
	}
	p, readErr := f.read(d.page)
	at, found := f.slots[d.page]
	if !found {
		at.number = f.allocate()
	}
	f.writes++
	at.write = f.writes
	f.setSlot(d.page, at)
	for i, field := range [...]uint64{digestsVersion, d.page.peer, d.page.positions, at.write} {
		binary.LittleEndian.PutUint64(p[8*i:], field)
	}
	for _, e := range d.entries {
		binary.LittleEndian.PutUint64(p.digestAt(e.offset), e.digest)
	}
	_, err := f.file.WriteAt(p[:], at.number*pageBytes)
	return errors.Join(readErr, err)
}

func (f *digestFile) allocate() int64 {
	if len(f.free) == 0 && f.size < maxPages {
		f.size++
		return f.size - 1
	}
	if len(f.free) == 0 {
		for _, id := range pagesToEvict(f.slots) {
			f.free = append(f.free, f.slots[id].number)
			f.deleteSlot(id)
		}
	}
	number := f.free[0]
	f.free = f.free[1:]
	return number
}

// pagesToEvict chooses a sixteenth of the pages at once, because that takes a sort. The newer half stays. Of the
// older half, the peers with the most pages lose their oldest, so that a busy edge cannot displace the last records
// of an edge that is offline.
func pagesToEvict(slots map[pageID]slot) []pageID {
	newestFirst := func(a, b pageID) int { return cmp.Compare(slots[b].write, slots[a].write) }
	all := slices.SortedFunc(maps.Keys(slots), newestFirst)
	count := map[uint64]int{}
	rank := make(map[pageID]int, len(all)) // how many newer pages its peer has
	for _, id := range all {
		rank[id] = count[id.peer]
		count[id.peer]++
	}
	slices.SortStableFunc(all[len(all)/2:], func(a, b pageID) int { return cmp.Compare(rank[a], rank[b]) })
	return all[len(all)-len(all)/16:]
}

func (f *digestFile) sync() error {
	if err := f.ready(); err != nil {
		return err
	}
	return f.file.SyncData()
}

func (f *digestFile) close() error {
	isOpen := f.file != nil && !f.closed
	f.closed = true
	if !isOpen {
		return nil
	}
	return f.file.Close()
}
