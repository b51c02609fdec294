//go:build !unix && !windows

package ownership

// CheckFolder does nothing on this platform, where a user's directories are private by default.
func CheckFolder(string, bool) error { return nil }
