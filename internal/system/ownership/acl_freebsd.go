package ownership

// mayHaveACL reports true, because only the C library can read a list here. A group's permission is then never trusted.
func mayHaveACL(string) bool { return true }
