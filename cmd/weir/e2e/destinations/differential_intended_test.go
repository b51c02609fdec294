//go:build servers

package destinations

// intendedSince is the release that intendedDifferences refers to. Empty the list when you change it.
const intendedSince = "377ed397"

// intendedDifferences lists all that this build may deliver differently. Each entry must correct a wrong result.
var intendedDifferences = []struct {
	corrects string
	// In the subtests that match in, whatever matches text in a line of the report is read as readAs. Such a line
	// begins with -N or +N. The lines that are not empty then must cancel each other.
	in, text, readAs string
}{}
