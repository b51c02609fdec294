//go:build servers

package destinations

// intendedDifferences lists all that this build may deliver differently from the last release. Empty it with each
// release.
var intendedDifferences = []struct {
	// step is a part of the upgrade step in the changelog.
	step string
	// In the subtests that match in, whatever matches text in a line of the report is read as readAs. Such a line
	// begins with -N or +N. The lines that are not empty then must cancel each other.
	in, text, readAs string
}{
	{
		"sends a JSON object or array as `application/json`", "/(table/HTTP|documented/)",
		`(?s)^(-\d+ [{[].* in (POST|PUT) .*Content-Type:\[application/)octet-stream\]`, "${1}json]",
	},
	{
		"exits with status 1 if records are dead", "/(table|documented)/",
		`^(\+\d+) exit 1: (drain wait with dead letters)$`, "$1 exit 0: $2",
	},
	{
		"now selects the sink if `sink.type` is not set", "/commands",
		`^(-1) exit 2: (config check --strict of a sink without its type)$`, "$1 exit 0: $2",
	},
}
