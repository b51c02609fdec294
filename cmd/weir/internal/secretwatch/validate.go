package secretwatch

import "slices"

// Validate reads the files of s once, and checks them. It reads no pipe.
func (s Secret) Validate() error { return (&watched{Secret: s}).look() }

// UsesPipe reports whether a file of s is a pipe or a terminal.
func (s Secret) UsesPipe() bool { return slices.ContainsFunc(s.Files, isStream) }
