//go:build !linux

package filesource

// created returns 0: only Linux is asked when a file was created.
func created(string) int64 { return 0 }
