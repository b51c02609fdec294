//go:build servers

package main

// intendedSince is the release that intendedDifferences refers to. Empty the list when you change it.
const intendedSince = "97b3ac6d"

// intendedDifferences lists all that this build may deliver differently. Each entry must correct a wrong result.
var intendedDifferences = []struct {
	corrects string
	// In the subtests that match in, whatever matches text is read as readAs, on both sides. Nothing may differ then.
	in, text, readAs string
}{}
