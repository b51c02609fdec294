// Package seqmap has a map for keys that are used in runs, such as the seqs of a queue. Go's map scatters
// neighbouring keys, so in a long queue each access misses the processor's cache. Here neighbours share a block.
package seqmap

import "iter"

// blockKeys is small, because in the worst case each key has a block to itself.
const blockKeys = 16

// Map is like a map in which the zero value of V stands for no entry. The zero Map is empty. It is not safe for
// concurrent use, not even by readers.
type Map[K ~uint64, V comparable] struct {
	blocks map[K]*block[K, V] // by their first key
	last   *block[K, V]       // the one that was used last, or nil
	count  int
}

type block[K ~uint64, V comparable] struct {
	first  K
	count  int
	values [blockKeys]V
}

func (m *Map[K, V]) blockOf(key K) *block[K, V] {
	first := key - key%blockKeys
	if m.last == nil || m.last.first != first {
		m.last = m.blocks[first]
	}
	return m.last
}

// Len returns the number of entries.
func (m *Map[K, V]) Len() int { return m.count }

// Get returns the value of key, or the zero value.
func (m *Map[K, V]) Get(key K) (value V) {
	if b := m.blockOf(key); b != nil {
		value = b.values[key-b.first]
	}
	return value
}

// Set sets the value of key, which must not be the zero value.
func (m *Map[K, V]) Set(key K, value V) {
	b := m.blockOf(key)
	if b == nil {
		b = &block[K, V]{first: key - key%blockKeys}
		if m.blocks == nil {
			m.blocks = map[K]*block[K, V]{}
		}
		m.blocks[b.first] = b
	}
	var none V
	if b.values[key-b.first] == none {
		b.count++
		m.count++
	}
	b.values[key-b.first] = value
}

// Delete removes the entry of key, if there is one.
func (m *Map[K, V]) Delete(key K) {
	var none V
	b := m.blockOf(key)
	if b == nil || b.values[key-b.first] == none {
		return
	}
	b.values[key-b.first] = none
	b.count--
	m.count--
	if b.count == 0 {
		delete(m.blocks, b.first)
		m.last = nil
	}
}

// All yields the entries, in no particular order.
func (m *Map[K, V]) All() iter.Seq2[K, V] {
	return func(yield func(K, V) bool) {
		var none V
		for _, b := range m.blocks {
			for i, value := range b.values {
				if value != none && !yield(b.first+K(i), value) {
					return
				}
			}
		}
	}
}
