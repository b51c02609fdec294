package uplink

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"sync"

	"github.com/klauspost/compress/zstd"

	"github.com/weir-agent/weir/wab/record"
)

const (
	// MaxRecords and MaxBytes limit a batch. The bytes are counted before compression.
	MaxRecords = 8192
	MaxBytes   = record.MaxBytes + 1<<20
	// UsualBytes is where a sender ends a batch of several records.
	UsualBytes = 4 << 20
)

// ErrTooLarge means that a smaller batch may succeed.
var ErrTooLarge = errors.New("the batch is too large")

// Header announces a batch, so that a receiver can refuse it unread.
type Header struct {
	Records int
	// Bytes is the size of the batch before compression.
	Bytes int
	// Backlog is one more than the records that wait at the sender, or 0 if it does not say.
	Backlog uint64
	// Inquiry, unless it is 0, asks whether a payload of that many bytes would be stored. The batch has no records.
	Inquiry int
	// Ordered asks the receiver to refuse all records after the first that it refuses.
	Ordered bool
	// Leaving says that the sender closes its link on purpose, so Backlog is its last figure.
	Leaving bool
}

// These are the bits for Header.Ordered and Header.Leaving.
const (
	orderedFlag = 1
	leavingFlag = 2
)

// Needs returns the capability that the receiver of a request with this header must have.
func (h Header) Needs() uint64 {
	if h.Ordered {
		return TakesOrdered
	}
	return TakesRequests
}

// String returns the encoded header.
func (h Header) String() string {
	b := binary.AppendUvarint(nil, uint64(h.Records))
	b = binary.AppendUvarint(b, uint64(h.Bytes))
	b = binary.AppendUvarint(b, h.Backlog)
	var flags uint64
	if h.Ordered {
		flags |= orderedFlag
	}
	if h.Leaving {
		flags |= leavingFlag
	}
	if h.Inquiry > 0 || flags != 0 {
		b = binary.AppendUvarint(b, uint64(h.Inquiry))
	}
	if flags != 0 {
		b = binary.AppendUvarint(b, flags)
	}
	return string(b)
}

// ParseHeader is the inverse of String. It ignores what follows the fields that it knows.
func ParseHeader(text string) (Header, error) {
	c := cursor{rest: []byte(text)}
	records := c.number(math.MaxUint64, "count")
	size := c.number(math.MaxUint64, "size")
	backlog := c.number(maxIndex, "backlog")
	if c.err != nil {
		return Header{}, fmt.Errorf("the header of the batch is damaged: %w", c.err)
	}
	if records > MaxRecords || size > MaxBytes {
		return Header{}, fmt.Errorf("%w: it has %d records and %d bytes, and the limits are %d and %d", ErrTooLarge,
			records, size, MaxRecords, MaxBytes)
	}
	h := Header{Records: int(records), Bytes: int(size), Backlog: backlog}
	inquiry, n := binary.Uvarint(c.rest) // 0 if it is absent
	if records == 0 && inquiry <= record.MaxBytes {
		h.Inquiry = int(inquiry)
	}
	if n > 0 {
		flags, _ := binary.Uvarint(c.rest[n:])
		h.Ordered = flags&orderedFlag != 0
		h.Leaving = flags&leavingFlag != 0
	}
	return h, nil
}

// MaxBodyBytes returns the most that the batch may take after compression.
func (h Header) MaxBodyBytes() int { return h.Bytes + h.Bytes/128 + 128 }

// Memory returns about what Decode allocates.
func (h Header) Memory() int { return h.Bytes + h.Records*256 }

// Fitting returns how many of the first records make one batch, at least one.
func Fitting(records []Record) int {
	const columns = 3*binary.MaxVarintLen64 + len(record.ID{})
	size := 0
	for i := range records {
		size += columns + len(records[i].Details) + len(records[i].Payload)
		if i == 0 || records[i].Head != records[i-1].Head {
			size += MaxEnvelopeBytes
		}
		if i > 0 && size > UsualBytes || i == MaxRecords {
			return i
		}
	}
	return len(records)
}

// Codec writes and reads batches. The zero value is ready to use, and it is safe for concurrent use.
type Codec struct {
	encoders, decoders, spare sync.Pool
}

type encoder struct {
	zstd  *zstd.Encoder
	plain []byte
}

// Encode returns the batch of records, which must fit into one.
func (c *Codec) Encode(records []Record) (Header, []byte) {
	e, reused := c.encoders.Get().(*encoder)
	if !reused {
		e = new(encoder)
		e.zstd, _ = zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1),
			zstd.WithWindowSize(1<<20), zstd.WithZeroFrames(true)) // the options are valid
	}
	defer c.encoders.Put(e)
	e.plain = e.plain[:0]
	for rest := records; len(rest) > 0; {
		n := 1
		for n < len(rest) && rest[n].Head == rest[0].Head {
			n++
		}
		e.plain = appendRun(e.plain, rest[:n])
		rest = rest[n:]
	}
	// Numbers and payloads compress better apart, so each get a frame.
	h := Header{Records: len(records), Bytes: len(e.plain)}
	for i := range records {
		e.plain = append(e.plain, records[i].Payload...)
	}
	body := e.zstd.EncodeAll(e.plain[:h.Bytes], make([]byte, 0, len(e.plain)/4))
	body = e.zstd.EncodeAll(e.plain[h.Bytes:], body)
	h.Bytes = len(e.plain)
	return h, body
}

// appendRun describes records that share a head. Differences wrap around, so any order can be written.
func appendRun(b []byte, run []Record) []byte {
	b = appendHead(b, run[0].Head)
	b = binary.AppendUvarint(b, uint64(len(run)))
	var index, time uint64
	for i := range run {
		if run[i].Segment == "" {
			b = append(b, run[i].ID[:]...)
		} else {
			b = binary.AppendUvarint(b, run[i].Index-index)
			index = run[i].Index
		}
	}
	for i := range run {
		b = binary.AppendUvarint(b, uint64(run[i].Appended)-time)
		time = uint64(run[i].Appended)
	}
	for i := range run {
		b = appendDetails(b, &run[i])
	}
	for i := range run {
		b = binary.AppendUvarint(b, uint64(len(run[i].Payload)))
	}
	return b
}

// decoded is the memory of one batch.
type decoded struct {
	plain   []byte
	records []Record
}

// Decode returns all records of a batch, or none. It stops as soon as the body expands beyond h.Bytes. Their memory
// is used again once giveBack is called: with a thousand links to scan, each garbage collection is dear.
func (c *Codec) Decode(h Header, body []byte) (records []Record, giveBack func(), err error) {
	const slack = 16 // lets the decoder copy in whole words
	size := h.Bytes + slack
	m, reused := c.spare.Get().(*decoded)
	// Far more than is needed would escape the caller's budget.
	if !reused || cap(m.plain) < size || cap(m.plain) > 2*size {
		m = &decoded{plain: make([]byte, 0, size+size/16), records: make([]Record, h.Records)}
	}
	m.records = append(m.records[:0], make([]Record, h.Records)...)
	plain, err := c.decompress(body, m.plain[:0:size])
	if err == nil && len(plain) != h.Bytes {
		err = fmt.Errorf("it has %d bytes, and its header says %d", len(plain), h.Bytes)
	}
	if err == nil {
		err = parseBatch(plain, m.records)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("the batch is damaged: %w", err)
	}
	return m.records, func() { c.spare.Put(m) }, nil
}

func (c *Codec) decompress(body, into []byte) ([]byte, error) {
	d, reused := c.decoders.Get().(*zstd.Decoder)
	if !reused {
		d, _ = zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecodeAllCapLimit(true),
			zstd.WithDecoderMaxMemory(MaxBytes)) // the options are valid
	}
	defer c.decoders.Put(d)
	return d.DecodeAll(body, into)
}

// parseBatch fills records, which are zero.
func parseBatch(plain []byte, records []Record) error {
	c := cursor{rest: plain}
	count := len(records)
	lengths := make([]uint64, 0, count)
	for len(lengths) < count && c.err == nil {
		for range c.run(records[len(lengths):]) {
			lengths = append(lengths, c.number(record.MaxBytes, "length of a payload"))
		}
	}
	for i, n := range lengths {
		records[i].Payload = c.bytes(n)
	}
	if len(c.rest) > 0 {
		c.fail(errors.New("bytes follow the last payload"))
	}
	return c.err
}

// run reads a run up to its lengths into the first records of room, and returns their number.
func (c *cursor) run(room []Record) int {
	head := c.head()
	run := room[:c.number(uint64(len(room)), "length of a run")]
	if len(run) == 0 {
		c.fail(errors.New("a run is empty"))
	}
	var index, time uint64
	for i := range run {
		run[i].Head = head
		if head.Segment == "" {
			copy(run[i].ID[:], c.bytes(uint64(len(run[i].ID))))
			continue
		}
		index += c.number(math.MaxUint64, "index")
		if index == 0 || index > maxIndex {
			c.fail(errors.New("an index is out of range"))
		}
		run[i].Index = index
	}
	for i := range run {
		time += c.number(math.MaxUint64, "time")
		run[i].Appended = int64(time)
	}
	for i := range run {
		run[i].Details = c.details(head)
	}
	return len(run)
}
