package ownfiles

// hasSameGroup reports false, because Windows has no setgid bit.
func hasSameGroup(_, _ string) bool { return false }
