//go:build !linux

package ingest

import "sync/atomic"

// These only keep conn.go compiling.
const pollAfter, pollFrom = 1, 0

// poller needs epoll. On other systems every connection keeps its own goroutine.
type poller struct{ waiting atomic.Int64 }

func hasRing() bool { return false }

func newPoller(*Server) *poller { return new(poller) }

func (*poller) attach(*conn) bool { return false }
func (*poller) close()            {}
