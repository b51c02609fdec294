package sqlsink

import (
	"errors"
	"slices"

	"github.com/weir-agent/weir/sinks"
)

// ErrMigrated means that the table's columns are not those for which a batch was converted.
var ErrMigrated = errors.New("the table's columns changed during the insert")

// maxConversions limits how often one attempt converts a batch. The drain retries after that.
const maxConversions = 3

// Insertion is one attempt at a batch. It converts values for the columns that it expects, and no result counts
// until the server has confirmed those columns:
//
//	result                                 confirmed
//	a row is stored                        by Insert, in the transaction, whose lock keeps ALTER TABLE out
//	weir or the server rejects something   by Confirm, afterwards
type Insertion struct {
	// Insert stores the records that have no outcome in out, or gives them a Reject.
	Insert func(out []sinks.Outcome) error
	// Confirm returns ErrMigrated if the columns have changed.
	Confirm func() error
	// Forget makes the next Insert read the columns again.
	Forget func()
	// IsRefusal reports whether an error of Insert is the server's objection to the statement or its values.
	IsRefusal func(error) bool
}

// Run returns the result for the records that it leaves without an outcome in out.
func (in Insertion) Run(out []sinks.Outcome) error {
	for range maxConversions {
		if err := in.try(out); !errors.Is(err, ErrMigrated) {
			return err
		}
		in.Forget()
	}
	return ErrMigrated
}

func (in Insertion) try(out []sinks.Outcome) error {
	tentative := slices.Clone(out)
	err := in.Insert(tentative)
	if err == nil && slices.Equal(tentative, out) {
		return nil
	}
	if err != nil && !in.IsRefusal(err) {
		return err
	}
	for i := range tentative {
		if err == nil && tentative[i].Verdict == sinks.Invalid { // it is committed, whatever Confirm finds
			tentative[i].Verdict = sinks.Delivered
			out[i].Verdict = sinks.Delivered
		}
	}
	if err := in.Confirm(); err != nil {
		return err
	}
	copy(out, tentative)
	return err
}
