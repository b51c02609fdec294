//go:build servers

package destinations

// intendedSince is the release that intendedDifferences refers to. Empty the list when you change it.
const intendedSince = "97b3ac6d"

// intendedDifferences lists all that this build may deliver differently. Each entry must correct a wrong result.
var intendedDifferences = []struct {
	corrects string
	// In the subtests that match in, whatever matches text in a line of the report is read as readAs. Such a line
	// begins with -N or +N. The lines that are not empty then must cancel each other.
	in, text, readAs string
}{
	{
		corrects: "file and S3 lines did not say which edge a forwarded record came from",
		text:     `^(\+.*)"peer":"[^"]*","host":"[^"]*",`, readAs: "$1",
	},
	{
		corrects: "requests with one Idempotency-Key and different headers were acked, but only the first was stored",
		text:     `^\+.*one key request.*`,
	},
	{
		corrects: "ClickHouse rejected a row with null",
		in:       "clickhouse", text: `^(-.*)&input_format_null_as_default=0`, readAs: "$1",
	},
	{
		corrects: "VictoriaLogs lost the field that became the message, so weir copies it",
		in:       "VictoriaLogs|container-logs", text: `^(\+.*)"_msg":"[^"]*",`, readAs: "$1",
	},
	{
		corrects: "Elasticsearch rejected records whose host or container conflicted with a field that weir added",
		in:       "table/Elasticsearch", text: `^(-\d+ dead letter|\+\d+ \{"create").*(time_iso8601|ECS pods|ECS edge).*`,
	},
	{
		corrects: "top-level origin fields caused those conflicts, so the origin is under weir",
		in:       "(?i)elasticsearch",
		text:     `,"weir":\{[^}]*\}|,"(host\.name|file|stream|namespace|pod|container)":"[^"]*"`,
	},
	{
		corrects: "a whole OTLP double made Elasticsearch map the field as an integer, and truncate later values",
		in:       "(?i)elasticsearch", text: `("share":1|"value":3|"sum":3|0\.5,1)\.0`, readAs: "$1",
	},
}
