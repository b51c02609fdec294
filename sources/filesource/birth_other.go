//go:build !linux

package filesource

// birthOf returns 0: only Linux is asked when a file was created.
func birthOf(string, identity) (int64, bool) { return 0, true }
