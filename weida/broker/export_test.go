package broker

import "time"

// StopDispatch keeps the queue at path from storing its steps, although no call to its store hangs.
func (b *Broker) StopDispatch(path string) (resume func()) {
	s := b.byPath[path]
	s.storeMu.Lock()
	return s.storeMu.Unlock
}

// LookAtStages takes a look of the watch, as each beat does.
func (b *Broker) LookAtStages(path string) { b.byPath[path].stages.watch.Look(time.Now()) }
