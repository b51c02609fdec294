package wabstore

// Flushed reports whether Stored means Stored(Flushed) here.
//
// Deprecated: Check Options.Durability.
func (s *Store) Flushed() bool { return s.WaitFlushed() }
