package backlog

import "github.com/weir-agent/weir/weida/broker"

// encoder holds the records of one step. Its memory is reused, because allocating a record for each message takes
// a twelfth of a busy broker's time.
type encoder struct {
	records [][]byte
	blocks  [][]byte // of blockBytes each
	used    int      // the blocks that this step has begun
	free    []byte   // the rest of the last of those
}

const blockBytes = 64 << 10

// add is like AppendOp.
func (e *encoder) add(op broker.Op) {
	if op.Kind != broker.OpAdmit {
		e.records = AppendOp(e.records, op)
		return
	}
	e.records = appendMessage(e.records, op.Seq, 0, op.Message, e.allocate)
}

// allocate returns an empty buffer with that capacity, which is valid until reset.
func (e *encoder) allocate(size int) []byte {
	if size > blockBytes/8 {
		return make([]byte, 0, size)
	}
	if size > len(e.free) {
		if e.used == len(e.blocks) {
			e.blocks = append(e.blocks, make([]byte, blockBytes))
		}
		e.free = e.blocks[e.used]
		e.used++
	}
	buffer := e.free[:0:size]
	e.free = e.free[size:]
	return buffer
}

func (e *encoder) reset() {
	clear(e.records)
	*e = encoder{records: e.records[:0], blocks: e.blocks}
}
