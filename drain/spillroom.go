package drain

import (
	"github.com/weir-agent/weir/drain/deadletter"
)

// storeLimit is the setting that becomes deadletter.Options.MaxBytes.
const storeLimit = "drain.deadletter_max_bytes"

// spillRoom says how much may move to the store only to make way for other records. Such records can stay in the log,
// so they must not take the room of those that cannot.
//
//	letters    may fill               which leaves room for
//	Spilled    half of the store      the records of stuck keys
//	Blocked    three quarters of it   failing records
type spillRoom struct {
	store *deadletter.Store
	other func(deadletter.Kind) (int64, string) // Options.RoomToSpill; may be nil
}

// of returns the bytes that letters of a kind may still take, and the name of the limit that allows no more.
func (r spillRoom) of(kind deadletter.Kind) (bytes int64, limit string) {
	bytes = r.inStore(kind)
	if r.other == nil || bytes <= 0 {
		return bytes, storeLimit
	}
	if other, name := r.other(kind); other < bytes {
		return other, name
	}
	return bytes, storeLimit
}

// inStore is like of, but considers only the limit of the store.
func (r spillRoom) inStore(kind deadletter.Kind) int64 {
	st := r.store.Stats()
	if kind == deadletter.Spilled {
		return st.MaxBytes/2 - st.Bytes
	}
	return st.MaxBytes/4*3 - st.Bytes
}
