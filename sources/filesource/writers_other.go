//go:build !linux

package filesource

import "os"

// writers knows nothing: only Linux is asked whether a file is open for writing.
type writers struct{}

func (*writers) watch(string)                     {}
func (*writers) unwatch(string)                   {}
func (*writers) update()                          {}
func (*writers) close()                           {}
func (*writers) haveClosed(*os.File, string) bool { return false }
