package wire

// Keys of SUBSCRIBE, UNSUBSCRIBE and CREDIT headers (docs/weida/protocol.md, "Topics and filters"
// and "Credit").
const (
	subscriptionEndpoint = iota
	subscriptionFilter
	subscriptionLimit // CREDIT only
)

// Subscription is the header of a SUBSCRIBE or UNSUBSCRIBE frame. It also identifies the
// subscription in a CREDIT frame.
type Subscription struct {
	// Endpoint is the path of a publisher or a queue.
	Endpoint string
	// Filter selects topics; see CheckFilter for the grammar. It may be empty.
	Filter string
}

// Credit is the header of a CREDIT frame. Limit is the cumulative number of deliveries allowed
// since the subscription began.
type Credit struct {
	Subscription
	Limit uint64
}

// AppendSubscribe appends a SUBSCRIBE frame. maxHeaderBytes is the peer's limit.
func AppendSubscribe(b []byte, s Subscription, maxHeaderBytes uint64) ([]byte, error) {
	return appendSubscription(b, KindSubscribe, s, nil, maxHeaderBytes)
}

// AppendUnsubscribe appends an UNSUBSCRIBE frame. maxHeaderBytes is the peer's limit.
func AppendUnsubscribe(b []byte, s Subscription, maxHeaderBytes uint64) ([]byte, error) {
	return appendSubscription(b, KindUnsubscribe, s, nil, maxHeaderBytes)
}

// AppendCredit appends a CREDIT frame. maxHeaderBytes is the peer's limit.
func AppendCredit(b []byte, c Credit, maxHeaderBytes uint64) ([]byte, error) {
	return appendSubscription(b, KindCredit, c.Subscription, &c.Limit, maxHeaderBytes)
}

// subscriptionHeader is the wire form of Subscription and Credit.
type subscriptionHeader struct {
	Endpoint string  `cbor:"0,keyasint"`
	Filter   string  `cbor:"1,keyasint"`
	Limit    *uint64 `cbor:"2,keyasint,omitempty"`
}

func appendSubscription(b []byte, k Kind, s Subscription, limit *uint64, maxHeaderBytes uint64) ([]byte, error) {
	for _, err := range []error{
		checkText(s.Endpoint, MaxEndpointBytes), checkText(s.Filter, MaxFilterBytes), CheckFilter(s.Filter),
	} {
		if err != nil {
			return nil, err
		}
	}
	return appendFrame(b, k, &subscriptionHeader{s.Endpoint, s.Filter, limit}, maxHeaderBytes)
}

// ParseSubscription parses a SUBSCRIBE or UNSUBSCRIBE header.
func ParseSubscription(header []byte) (Subscription, error) {
	c, err := parseSubscription(header, false)
	return c.Subscription, err
}

// ParseCredit parses a CREDIT header.
func ParseCredit(header []byte) (Credit, error) { return parseSubscription(header, true) }

func parseSubscription(header []byte, credit bool) (Credit, error) {
	var c Credit
	missing := 2
	if credit {
		missing++
	}
	err := readHeader(header, func(key uint64, v value) error {
		switch {
		case key == subscriptionEndpoint:
			missing--
			return v.text(&c.Endpoint, MaxEndpointBytes)
		case key == subscriptionFilter:
			missing--
			return v.text(&c.Filter, MaxFilterBytes)
		case key == subscriptionLimit && credit:
			missing--
			return v.number(&c.Limit)
		}
		return v.skip()
	})
	if err == nil && missing > 0 {
		err = ErrMissingKey
	}
	if err == nil {
		err = CheckFilter(c.Filter)
	}
	if err != nil {
		return Credit{}, err
	}
	return c, nil
}
