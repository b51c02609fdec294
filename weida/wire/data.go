package wire

// Keys of a DATA header (docs/weida/protocol.md, "DATA headers").
const (
	dataEndpoint = iota
	dataContentLen
	dataContentType
	dataTraceparent
	dataTracestate
	dataTopic
	dataSequence
	dataProducer
	dataAchieved
	dataReportID
	dataReport
	dataReportMode
	dataDeliveryAttempt
)

const (
	reportProgress  = 0
	reportFinalOnly = 1
	// firstRedelivery is the lowest delivery attempt that is encoded.
	firstRedelivery = 2
)

// Data is the header of a DATA frame. All fields are optional. The strings in a parsed Data share a
// single copy of the encoded header.
type Data struct {
	// Endpoint is the destination path. It is required on transfers and requests, and ignored on
	// replies.
	Endpoint Opt[string]
	// ContentLen is the payload length in bytes. It is only a hint: receivers must not allocate
	// memory or refuse a message based on it.
	ContentLen  Opt[uint64]
	ContentType Opt[string]
	// Traceparent and Tracestate are the W3C trace context, not interpreted here.
	Traceparent, Tracestate Opt[string]
	// Topic is opaque and never a pattern.
	Topic Opt[string]
	// Sequence numbers a producer's transfers within one scope, if ordering was negotiated.
	Sequence Opt[uint64]
	// Producer is the original producer's key fingerprint, if the producer is not the link's peer.
	Producer Opt[[ProducerBytes]byte]
	// Achieved, on a reply, is the level that the request reached at this hop.
	Achieved Opt[Level]
	// Report requests a report on this transfer.
	Report Opt[Report]
	// DeliveryAttempt counts a queue's deliveries of this message, including this one. 0 and 1 both
	// mean the first attempt and are not encoded.
	DeliveryAttempt uint64
	// Extensions holds the keys from FirstExtension up, in ascending order.
	Extensions []Extension
}

// Report is a request for a report.
type Report struct {
	// ID identifies the report on a cursor stream. 0 is never allocated.
	ID uint64
	// Levels lists up to MaxReportLevels defined levels in strictly ascending order.
	Levels []Level
	// FinalOnly requests only the final record for each level.
	FinalOnly bool
}

// Extension is a byte string under an application-defined key. The parser skips values of other
// types.
type Extension struct {
	Key   uint64
	Value string
}

// Extension returns the value of an extension key, and whether it is present.
func (d *Data) Extension(key uint64) (string, bool) {
	for _, e := range d.Extensions {
		if e.Key == key {
			return e.Value, true
		}
	}
	return "", false
}

// AppendData appends a DATA frame without its payload. maxHeaderBytes is the peer's limit. For an
// invalid header it returns the Verdict that a receiver would.
func AppendData(b []byte, d *Data, maxHeaderBytes uint64) ([]byte, error) {
	b, start := beginFrame(b, KindData)
	w := beginMap(b)
	w.optText(dataEndpoint, d.Endpoint, MaxEndpointBytes)
	w.optUint(dataContentLen, d.ContentLen)
	w.optText(dataContentType, d.ContentType, MaxContentTypeBytes)
	w.optText(dataTraceparent, d.Traceparent, MaxTraceparentBytes)
	w.optText(dataTracestate, d.Tracestate, MaxTracestateBytes)
	w.optText(dataTopic, d.Topic, MaxTopicBytes)
	w.optUint(dataSequence, d.Sequence)
	if p, ok := d.Producer.Get(); ok {
		w.key(dataProducer)
		w.b = append(appendHead(w.b, majorBytes, ProducerBytes), p[:]...)
	}
	if l, ok := d.Achieved.Get(); ok {
		if l > LevelProcessed {
			w.fail(ErrValue)
		}
		w.uint(dataAchieved, uint64(l))
	}
	if r, ok := d.Report.Get(); ok {
		w.report(r)
	}
	if d.DeliveryAttempt >= firstRedelivery {
		w.uint(dataDeliveryAttempt, d.DeliveryAttempt)
	}
	w.extensions(d.Extensions)
	b, err := w.end()
	if err != nil {
		return nil, err
	}
	return endFrame(b, start, maxHeaderBytes)
}

func (w *mapWriter) optText(k uint64, s Opt[string], maxBytes int) {
	if s.Set {
		w.text(k, s.Value, maxBytes)
	}
}

func (w *mapWriter) optUint(k uint64, v Opt[uint64]) {
	if v.Set {
		w.uint(k, v.Value)
	}
}

func (w *mapWriter) report(r Report) {
	if len(r.Levels) > MaxReportLevels {
		w.fail(ErrTooMany)
	}
	if err := checkLevels(r.Levels); err != nil {
		w.fail(err)
	}
	w.uint(dataReportID, r.ID)
	w.key(dataReport)
	w.b = appendHead(w.b, majorArray, uint64(len(r.Levels)))
	for _, l := range r.Levels {
		w.b = appendHead(w.b, majorUint, uint64(l))
	}
	if r.FinalOnly {
		w.uint(dataReportMode, reportFinalOnly)
	}
}

func (w *mapWriter) extensions(all []Extension) {
	if len(all) > MaxExtensions {
		w.fail(ErrTooMany)
		return
	}
	last := uint64(FirstExtension - 1)
	for _, e := range all {
		if e.Key <= last {
			w.fail(ErrKeyOrder)
		}
		w.bytes(e.Key, e.Value)
		last = e.Key
	}
}

// checkLevels checks that levels are defined and strictly ascending.
func checkLevels(levels []Level) error {
	for i, l := range levels {
		if !l.Defined() {
			return ErrValue
		}
		if i > 0 && l <= levels[i-1] {
			return ErrListOrder
		}
	}
	return nil
}

// dataParser holds the state of ParseData.
type dataParser struct {
	reader
	data      Data
	whole     string // copy of the header, allocated for the first string
	size      int
	reportID  Opt[uint64]
	levels    []Level
	hasLevels bool
	finalOnly bool
}

// ParseData parses a DATA header. The result does not alias header. All strings share one
// allocation; a report and extensions need more.
func ParseData(header []byte) (Data, error) {
	p := dataParser{reader: reader{header}, size: len(header)}
	m, err := p.pairs()
	if err != nil {
		return Data{}, err
	}
	for {
		key, ok, err := m.next()
		if err != nil {
			return Data{}, err
		}
		if !ok {
			break
		}
		if err := p.field(header, key); err != nil {
			return Data{}, err
		}
	}
	if err := p.end(); err != nil {
		return Data{}, err
	}
	if p.reportID.Set != p.hasLevels {
		return Data{}, ErrMissingKey
	}
	if p.hasLevels {
		p.data.Report = Some(Report{ID: p.reportID.Value, Levels: p.levels, FinalOnly: p.finalOnly})
	}
	return p.data, nil
}

// field reads the value of one key.
func (p *dataParser) field(header []byte, key uint64) error {
	d := &p.data
	switch key {
	case dataEndpoint:
		return p.text(header, &d.Endpoint, MaxEndpointBytes)
	case dataContentLen:
		return p.number(&d.ContentLen)
	case dataContentType:
		return p.text(header, &d.ContentType, MaxContentTypeBytes)
	case dataTraceparent:
		return p.text(header, &d.Traceparent, MaxTraceparentBytes)
	case dataTracestate:
		return p.text(header, &d.Tracestate, MaxTracestateBytes)
	case dataTopic:
		return p.text(header, &d.Topic, MaxTopicBytes)
	case dataSequence:
		return p.number(&d.Sequence)
	case dataProducer:
		return p.producer()
	case dataAchieved:
		v, err := p.uint()
		if err == nil && Level(v) > LevelProcessed {
			err = ErrValue
		}
		d.Achieved = Some(Level(v))
		return err
	case dataReportID:
		return p.number(&p.reportID)
	case dataReport:
		return p.report()
	case dataReportMode:
		v, err := p.uint()
		if err == nil && v > reportFinalOnly {
			err = ErrValue
		}
		p.finalOnly = v != reportProgress
		return err
	case dataDeliveryAttempt:
		v, err := p.uint()
		if v >= firstRedelivery {
			d.DeliveryAttempt = v
		}
		return err
	}
	if key >= FirstExtension && len(p.b) > 0 && p.b[0]>>majorShift == majorBytes && len(d.Extensions) < MaxExtensions {
		return p.extension(header, key)
	}
	return p.skip()
}

// copied returns s, the bytes just read from header, as a substring of the shared copy of header.
func (p *dataParser) copied(header, s []byte) string {
	if p.whole == "" {
		p.whole = string(header)
	}
	end := p.size - len(p.b)
	return p.whole[end-len(s) : end]
}

func (p *dataParser) text(header []byte, into *Opt[string], maxBytes int) error {
	s, err := p.str(majorText, maxBytes)
	if err != nil {
		return err
	}
	*into = Some(p.copied(header, s))
	return nil
}

func (p *dataParser) number(into *Opt[uint64]) error {
	v, err := p.uint()
	*into = Some(v)
	return err
}

func (p *dataParser) producer() error {
	s, err := p.str(majorBytes, ProducerBytes)
	if err != nil {
		return err
	}
	if len(s) != ProducerBytes {
		return ErrTooLong
	}
	p.data.Producer = Some([ProducerBytes]byte(s))
	return nil
}

func (p *dataParser) report() error {
	items, err := p.list(MaxReportLevels)
	if err != nil {
		return err
	}
	p.levels, p.hasLevels = make([]Level, len(items)), true
	for i, v := range items {
		p.levels[i] = Level(v)
	}
	return checkLevels(p.levels)
}

func (p *dataParser) extension(header []byte, key uint64) error {
	n, err := p.typed(majorBytes)
	if err != nil {
		return err
	}
	s, err := p.take(majorBytes, n)
	if err != nil {
		return err
	}
	p.data.Extensions = append(p.data.Extensions, Extension{Key: key, Value: p.copied(header, s)})
	return nil
}
