package wire

const cursorReportID = 0

// MaxRecordBytes is the maximum length of a record on a cursor stream.
const MaxRecordBytes = 2 * maxVarintBytes

// Record reports that the first Offset bytes of a transfer's payload have reached Level.
type Record struct {
	Level  Level
	Offset uint64
}

// cursorHeader is the header of a CURSOR (docs/weida/protocol.md, "Reports").
type cursorHeader struct {
	ReportID uint64 `cbor:"0,keyasint"`
}

// AppendCursor appends the CURSOR frame that precedes the records on a cursor stream.
// maxHeaderBytes is the peer's limit.
func AppendCursor(b []byte, reportID, maxHeaderBytes uint64) ([]byte, error) {
	return appendFrame(b, KindCursor, &cursorHeader{reportID}, maxHeaderBytes)
}

// ParseCursor parses a CURSOR header and returns the report id.
func ParseCursor(header []byte) (reportID uint64, err error) {
	hasID := false
	err = readHeader(header, func(key uint64, v value) error {
		if key != cursorReportID {
			return v.skip()
		}
		hasID = true
		return v.number(&reportID)
	})
	if err == nil && !hasID {
		err = ErrMissingKey
	}
	return reportID, err
}

// AppendRecord appends a record. It returns ErrValue for an undefined level and ErrRange for
// numbers above MaxVarint.
func AppendRecord(b []byte, r Record) ([]byte, error) {
	if !r.Level.Defined() {
		return nil, ErrValue
	}
	if uint64(r.Level) > MaxVarint || r.Offset > MaxVarint {
		return nil, ErrRange
	}
	return appendVarint(appendVarint(b, uint64(r.Level)), r.Offset), nil
}

// ParseRecord parses the record at the start of b and returns it with its length, at most
// MaxRecordBytes. It fails with ErrValue or ErrIncomplete. At the end of a stream, ErrIncomplete is
// a protocol violation.
func ParseRecord(b []byte) (r Record, n int, err error) {
	level, l, err := ParseVarint(b)
	if err != nil {
		return Record{}, 0, err
	}
	if !Level(level).Defined() {
		return Record{}, 0, ErrValue
	}
	offset, o, err := ParseVarint(b[l:])
	if err != nil {
		return Record{}, 0, err
	}
	return Record{Level: Level(level), Offset: offset}, l + o, nil
}
