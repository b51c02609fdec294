package ingest

import (
	"sync"
	"sync/atomic"
)

// firstSlabBytes is the size of a connection's initial buffer. It is bounded by MaxConnections
// instead of the budget.
const firstSlabBytes = 16 << 10

// readAheadSlabBytes is the buffer size for pipelining producers. It fits 256 records of 256 bytes
// in one read, so that they are committed as one group.
const readAheadSlabBytes = 128 << 10

// readAheadClass is the class of readAheadSlabBytes.
const readAheadClass = 2

// slabClasses are the sizes of read buffers. The last one holds the largest
// frame: 16 MiB of payload, header and trailer.
var slabClasses = [...]int{firstSlabBytes, 64 << 10, readAheadSlabBytes, 256 << 10, 1 << 20, 4 << 20, 16<<20 + 4<<10}

// slabClass returns the smallest class that holds n bytes, or the largest one.
func slabClass(n int) int {
	for i, size := range slabClasses {
		if n <= size {
			return i
		}
	}
	return len(slabClasses) - 1
}

// slabBytes returns the size of the class that holds n bytes.
func slabBytes(n int) int { return slabClasses[slabClass(n)] }

// slab is one read buffer.
type slab struct {
	b     []byte
	class int
}

// budget allocates read buffers and enforces Config.MemoryBytes over all connections. It is safe
// for concurrent use.
type budget struct {
	limit int64
	used  atomic.Int64
	pools [len(slabClasses)]sync.Pool
}

// take charges n bytes, or reports that they would exceed the budget.
func (m *budget) take(n int64) bool {
	if m.used.Add(n) <= m.limit {
		return true
	}
	m.used.Add(-n)
	return false
}

func (m *budget) give(n int64) { m.used.Add(-n) }

// slab returns a buffer of the given class, or nil if it exceeds the budget. Class 0 never fails.
func (m *budget) slab(class int) *slab {
	size := slabClasses[class]
	if class > 0 && !m.take(int64(size)) {
		return nil
	}
	if s, ok := m.pools[class].Get().(*slab); ok {
		return s
	}
	return &slab{b: make([]byte, size), class: class}
}

// spare is like slab, for optional buffers. It leaves the second half of the budget for large
// frames and for records awaiting replies.
func (m *budget) spare(class int) *slab {
	if class > 0 && m.used.Load()+int64(slabClasses[class]) > m.limit/2 {
		return nil
	}
	return m.slab(class)
}

// release returns a buffer to its pool. s may be nil.
func (m *budget) release(s *slab) {
	if s == nil {
		return
	}
	if s.class > 0 {
		m.give(int64(slabClasses[s.class]))
	}
	m.pools[s.class].Put(s)
}
