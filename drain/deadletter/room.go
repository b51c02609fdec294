package deadletter

// LetterOverhead is more than a store charges for a letter besides its payload.
const LetterOverhead = 2 << 10

// Share returns how much of a store with that limit may be in use if letters of a kind are to be added. Some records
// move to the store only to make way for others. They could stay in the log, so they must not take the room of those
// that cannot.
//
//	letters    may fill               which leaves room for
//	Spilled    half of the store      the records of stuck keys
//	Blocked    three quarters of it   failing records
//	others     all of it
func Share(kind Kind, maxBytes int64) int64 {
	switch kind {
	case Spilled:
		return maxBytes / 2
	case Blocked:
		return maxBytes / 4 * 3
	case Dead, Requeued, Failed:
	}
	return maxBytes
}

// Room returns the bytes that letters of a kind may still take. It is negative if their Share is exceeded.
func (st Stats) Room(kind Kind) int64 { return Share(kind, st.MaxBytes) - st.Bytes }
