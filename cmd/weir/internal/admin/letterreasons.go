package admin

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/weir-agent/weir/drain/deadletter"
)

var (
	// reasonWord matches a code that says what kind of failure it is, an id with its label, or any other word.
	reasonWord = regexp.MustCompile(`(HTTP \d{3}\b|item status \d{3}\b|SQLSTATE \w{5}\b|Error \d{4}\b)` +
		`|((?i:request|req|trace|correlation)[-_ ]?(?i:id)["']?\s?[:=]\s?["']?)[\w.+/=-]+` +
		`|\w+(?:[-.+@]\w+)*`)
	// namedWord matches the words that have a digit and are no id, such as utf8 and address2.
	namedWord = regexp.MustCompile(`^[a-zA-Z]*[g-zG-Z][a-zA-Z]*\d$`)
	// letterID matches the ids that may by chance have no digit.
	letterID = regexp.MustCompile(`^(?:[a-f]{8,}|[a-z]{2,5}_[a-z]*[A-Z][a-zA-Z]{7,})$`)
)

const (
	// A reason of cutReasonBytes may have been cut, at a place that depends on the lengths of its ids. Its general form
	// has at most keptReasonBytes.
	cutReasonBytes  = 250
	keptReasonBytes = 160
	// maxNamedWordBytes is the length beyond which a word that ends in its only digit is probably an id.
	maxNamedWordBytes = 10
)

// generalReason replaces with * what differs between the answers to the same mistake: ids, numbers and addresses.
func generalReason(reason string) string {
	var general strings.Builder
	rest := 0
	for _, at := range reasonWord.FindAllStringSubmatchIndex(reason, -1) {
		isCode, hasLabel := at[2] >= 0, at[4] >= 0
		from := at[0]
		if hasLabel {
			from = at[5]
		}
		if hasLabel || !isCode && varies(reason[from:at[1]]) {
			general.WriteString(reason[rest:from] + "*")
			rest = at[1]
		}
	}
	text := strings.TrimRight(general.String()+reason[rest:], ": ")
	if len(reason) >= cutReasonBytes && len(text) > keptReasonBytes {
		return strings.ToValidUTF8(text[:keptReasonBytes], "") + "…"
	}
	return text
}

func varies(word string) bool {
	if strings.ContainsAny(word, "0123456789@") {
		return len(word) > maxNamedWordBytes || !namedWord.MatchString(word)
	}
	return letterID.MatchString(word)
}

// ReasonGroup counts the letters of a sink that have the same status and the same reason, apart from ids and numbers.
type ReasonGroup struct {
	Sink   string `json:"sink"`
	Status int    `json:"status"`
	Reason string `json:"reason"`
	// Records is the sum of Dead, Parked and Requeued.
	Records  int64     `json:"records"`
	Dead     int64     `json:"dead"`
	Parked   int64     `json:"parked"`
	Requeued int64     `json:"requeued"`
	Last     time.Time `json:"last_failed"`
}

// maxGroups bounds the memory of a tally by reason or by key.
const maxGroups = 10_000

// ReasonGroups sorts letters into groups. The zero value is ready for use.
type ReasonGroups struct {
	groups map[ReasonGroup]*ReasonGroup // by sink, status and reason
	// Ungrouped counts the letters whose reasons came after maxGroups others.
	Ungrouped int64
}

// Add counts a letter of that sink.
func (r *ReasonGroups) Add(sink string, l *deadletter.Letter) {
	name := ReasonGroup{Sink: sink, Status: l.Status, Reason: generalReason(l.Reason)}
	g := r.groups[name]
	if g == nil {
		if len(r.groups) == maxGroups {
			r.Ungrouped++
			return
		}
		if r.groups == nil {
			r.groups = map[ReasonGroup]*ReasonGroup{}
		}
		g = new(name)
		r.groups[name] = g
	}
	g.Records++
	switch l.Kind() {
	case deadletter.Dead:
		g.Dead++
	case deadletter.Requeued:
		g.Requeued++
	case deadletter.Failed, deadletter.Blocked, deadletter.Spilled:
		g.Parked++
	}
	if l.Died.After(g.Last) {
		g.Last = l.Died
	}
}

// Sorted returns the groups, the largest first.
func (r *ReasonGroups) Sorted() (all []ReasonGroup) {
	for _, g := range r.groups {
		all = append(all, *g)
	}
	slices.SortFunc(all, func(a, b ReasonGroup) int {
		return cmp.Or(cmp.Compare(b.Records, a.Records), cmp.Compare(a.Sink, b.Sink), cmp.Compare(a.Reason, b.Reason),
			cmp.Compare(a.Status, b.Status))
	})
	return all
}
