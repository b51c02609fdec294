package weirtest

import (
	"strings"
	"testing"

	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/sinks/sinktest"
)

// Tool returns the path of a program that the test needs. If it is missing, the test is skipped, or
// fails in CI.
func Tool(t *testing.T, name, pkg string) string {
	t.Helper()
	testtier.Full(t)
	return sinktest.Program(t, name, "Debian: apt-get install "+pkg)
}

// Optional lists the sinks that a build can exclude.
var Optional = []struct {
	Sink    string // as in sink.type
	Tag     string // the build tag that leaves it out
	Client  string // the module that the tag removes from the binary
	Example string // a minimal configuration
}{
	{"kafka", "nokafka", "github.com/twmb/", "[sink.kafka]\nbrokers = \"127.0.0.1:9092\"\ntopic = \"records\"\n"},
	{"nats", "nonats", "github.com/nats-io/", "[sink.nats]\nurl = \"nats://127.0.0.1:4222\"\nsubject = \"records\"\n"},
	{"postgres", "nopostgres", "github.com/jackc/", "[sink.postgres]\nurl = \"postgres://weir@127.0.0.1/weir\"\n"},
	{"mysql", "nomysql", "github.com/go-sql-driver/", "[sink.mysql]\nurl = \"mysql://weir@127.0.0.1/weir\"\n"},
	{
		"clickhouse", "noclickhouse", "github.com/ClickHouse/",
		"[sink.clickhouse]\nurl = \"clickhouse://weir@127.0.0.1/weir\"\n",
	},
	{"otlp", "nootlp", "google.golang.org/grpc", "[sink.otlp]\nurl = \"http://127.0.0.1:4317\"\n"},
	{"s3", "nos3", "github.com/aws/", "[sink.s3]\nbucket = \"records\"\n"},
}

// SmallestBuild returns the build tags that leave out all optional sinks.
func SmallestBuild() string {
	var tags []string
	for _, o := range Optional {
		tags = append(tags, o.Tag)
	}
	return strings.Join(tags, ",")
}

// Binary returns the weir under test.
func Binary(t testing.TB) string {
	t.Helper()
	return launchtest.Build(t, "cmd/weir")
}
