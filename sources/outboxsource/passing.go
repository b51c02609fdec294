package outboxsource

const (
	// The rows that pass a busy aggregate may exceed the limits by one part in passingShare.
	passingShare = 10
	// maxQuietRows is how many waiting rows an aggregate can have without being busy.
	maxQuietRows = 100
	// A poll looks for such rows in up to maxPasses listings, among the table's first maxPassedRows rows.
	maxPasses     = 8
	maxPassedRows = 2_000_000
)

// passing chooses the rows that are read although earlier ones are not, because those belong to busy aggregates. It does
// no I/O.
//
// Each listing begins at the table's first row, and leaves out the aggregates that are known to be busy. A row is chosen
// only if all earlier rows of its aggregate are read or chosen, which keeps their order.
type passing struct {
	quietRows int
	busy      []string       // the hashes of those aggregates
	counts    map[string]int // of the present listing, by hash
}

func newPassing(maxRows int) *passing {
	// Several aggregates must fit into the excess.
	return &passing{quietRows: min(max(maxRows/passingShare/10, 1), maxQuietRows), counts: map[string]int{}}
}

// beginListing returns the aggregates that the next listing leaves out.
func (p *passing) beginListing() (busy []string) {
	clear(p.counts)
	return p.busy
}

// see counts a row of a listing, whether it is read or not. It reports whether the row may pass.
func (p *passing) see(aggregate []byte) bool {
	count := p.counts[string(aggregate)]
	if count > p.quietRows {
		return false
	}
	p.counts[string(aggregate)] = count + 1
	if count == p.quietRows {
		p.busy = append(p.busy, string(aggregate))
	}
	return count < p.quietRows
}
