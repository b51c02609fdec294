package signing

import (
	"encoding/base64"
	"encoding/hex"
	"net/textproto"
	"slices"
	"time"
)

// Standard is the name of the default scheme, Standard Webhooks.
const Standard = "standard"

// Scheme says how a provider signs, which is also how to verify. The signed text is the version, the id, the
// timestamp and the body, as far as the scheme has them, with a delimiter after each but the body.
type Scheme struct {
	name string
	// headers has the usual names first, and then those that some senders use instead.
	headers            []headerNames
	signsID, signsTime bool
	version, delimiter string
	secrets            secretForm
	// lifetime is how long the provider's libraries accept a signature, if it covers a time.
	lifetime time.Duration
	// idField is the field of the JSON body that has the event id, if no header has it.
	idField string
	// challenges is set if the provider accepts a URL only after it has answered a challenge; see Challenge.
	challenges bool

	// The signature header is a list of items, each of which begins with a label.
	separator string // empty if the header holds only one signature
	label     string
	timeLabel string // empty unless the timestamp is an item
	encode    func(dst, sum []byte) []byte
	signsOnce bool // the provider's libraries read only one signature of the list
	isPlain   bool // see ForSource
}

// headerNames are canonical. id and timestamp are empty if the scheme has no such header.
type headerNames struct{ id, timestamp, signature string }

// schemes is the table of docs/sources/http.md, "Verifying webhooks".
var schemes = []*Scheme{
	{
		name: Standard,
		headers: []headerNames{
			{id: "Webhook-Id", timestamp: "Webhook-Timestamp", signature: "Webhook-Signature"},
			{id: "Svix-Id", timestamp: "Svix-Timestamp", signature: "Svix-Signature"},
		},
		signsID: true, signsTime: true, delimiter: ".", lifetime: tolerance, secrets: base64Words,
		separator: " ", label: "v1,", encode: base64.StdEncoding.AppendEncode,
	},
	{
		name:      "stripe",
		headers:   []headerNames{{signature: "Stripe-Signature"}},
		signsTime: true, delimiter: ".", lifetime: tolerance, secrets: textWords, idField: "id",
		separator: ",", label: "v1=", timeLabel: "t=", encode: hex.AppendEncode,
	},
	{
		name:    "github",
		headers: []headerNames{{id: "X-Github-Delivery", signature: "X-Hub-Signature-256"}},
		secrets: textLines,
		label:   "sha256=", encode: hex.AppendEncode,
	},
	{
		name: "shopify",
		headers: []headerNames{
			{id: "X-Shopify-Webhook-Id", signature: "X-Shopify-Hmac-Sha256"},
			{id: "Shopify-Webhook-Id", signature: "Shopify-Hmac-Sha256"},
		},
		secrets: textWords,
		encode:  base64.StdEncoding.AppendEncode,
	},
	{
		name:      "paddle",
		headers:   []headerNames{{signature: "Paddle-Signature"}},
		signsTime: true, delimiter: ":", lifetime: 5 * time.Second, secrets: textWords, idField: "event_id",
		separator: ";", label: "h1=", timeLabel: "ts=", encode: hex.AppendEncode, signsOnce: true,
	},
	{
		name:      "slack",
		headers:   []headerNames{{timestamp: "X-Slack-Request-Timestamp", signature: "X-Slack-Signature"}},
		signsTime: true, version: "v0", delimiter: ":", lifetime: tolerance, secrets: textWords, idField: "event_id",
		label: "v0=", encode: hex.AppendEncode, challenges: true,
	},
}

// Names returns the names of the schemes, beginning with Standard.
func Names() (names []string) {
	for _, s := range schemes {
		names = append(names, s.name)
	}
	return names
}

// Named returns the scheme with that name, or Standard if there is none.
func Named(name string) *Scheme { return schemes[max(slices.Index(Names(), name), 0)] }

// Choose returns the scheme for a sink's settings signing_scheme and signing_header. header must be canonical or empty.
func Choose(name, header string) *Scheme {
	if header == "" {
		return Named(name)
	}
	plain := *Named("github")
	plain.headers = []headerNames{{signature: header}}
	plain.secrets = oneLine
	return &plain
}

// ForSource is Choose for a source. With a header, it accepts the HMAC of the body in hex or base64, with or
// without sha256= before it, and by any of several secrets.
func ForSource(name, header string) *Scheme {
	if header == "" {
		return Named(name)
	}
	plain := Choose("", textproto.CanonicalMIMEHeaderKey(header))
	plain.secrets = textLines
	plain.isPlain = true
	return plain
}

// Lifetime returns how long the provider's libraries accept a signature, or 0 if it never expires.
func (s *Scheme) Lifetime() time.Duration { return s.lifetime }

// HasIDInHeader reports whether an event's id is lost without the headers of its request.
func (s *Scheme) HasIDInHeader() bool { return s.headers[0].id != "" }

// SignsID reports whether a signature covers an id, by which receivers deduplicate.
func (s *Scheme) SignsID() bool { return s.signsID }

// Headers returns the headers that Signer.Sign sets. The last one holds the signature.
func (s *Scheme) Headers() (all []string) {
	usual := s.headers[0]
	if s.signsID {
		all = append(all, usual.id)
	}
	if usual.timestamp != "" {
		all = append(all, usual.timestamp)
	}
	return append(all, usual.signature)
}

// Uses reports whether a header, by its canonical name, holds a sender's signature, timestamp or event id.
func (s *Scheme) Uses(header string) bool {
	return slices.ContainsFunc(s.headers, func(n headerNames) bool {
		return header == n.id || header == n.timestamp || header == n.signature
	})
}

// prefix returns the signed text before the body.
func (s *Scheme) prefix(id, timestamp string) (text []byte) {
	if s.version != "" {
		text = append(text, s.version+s.delimiter...)
	}
	if s.signsID {
		text = append(text, id+s.delimiter...)
	}
	if s.signsTime {
		text = append(text, timestamp+s.delimiter...)
	}
	return text
}
