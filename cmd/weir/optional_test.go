package main

import (
	"errors"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-agent/weir/internal/test/launchtest"
)

// optional lists the sinks that a build can exclude.
var optional = []struct {
	sink    string // as in sink.type
	tag     string // the build tag that leaves it out
	client  string // the module that the tag removes from the binary
	example string // a minimal configuration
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

// smallestBuild returns the build tags that leave out all optional sinks.
func smallestBuild() string {
	var tags []string
	for _, o := range optional {
		tags = append(tags, o.tag)
	}
	return strings.Join(tags, ",")
}

// A build with the tags links none of the client libraries, and reports an error if an excluded
// sink is configured.
func TestSinksCanBeLeftOut(t *testing.T) {
	t.Parallel()
	tags := smallestBuild()
	small := launchtest.Build(t, "cmd/weir", "-tags="+tags)
	out, err := exec.CommandContext(t.Context(), "go", "list", "-deps", "-tags", tags, ".").Output()
	if err != nil {
		t.Fatal(err)
	}
	for _, o := range optional {
		if strings.Contains("\n"+string(out), "\n"+o.client) {
			t.Errorf("with the tag %s there is still a package of %s", o.tag, o.client)
		}
		file := filepath.Join(t.TempDir(), "weir.toml")
		writeFile(t, file, "[sink]\ntype = \""+o.sink+"\"\n"+o.example)
		if out, err := exec.CommandContext(t.Context(), binary(t), "config", "check", "--config",
			file).CombinedOutput(); err != nil {
			t.Errorf("%s: %v\n%s", o.sink, err, out)
		}
		text, err := exec.CommandContext(t.Context(), small, "config", "check", "--config", file).CombinedOutput()
		exit, _ := errors.AsType[*exec.ExitError](err)
		if want := file + `:2: sink.type: "` + o.sink + `" was left out of this build of weir (build tag ` + o.tag +
			")"; exit == nil || exit.ExitCode() != 2 || !strings.Contains(string(text), want) {
			t.Errorf("%s without it: %v\n%s", o.sink, err, text)
		}
	}
}

// Every configuration in deploy/examples is valid, and every optional sink has one.
func TestExamplesAreValid(t *testing.T) {
	files, err := filepath.Glob("../../deploy/examples/*.toml")
	if err != nil {
		t.Fatal(err)
	}
	seen := map[string]bool{}
	for _, file := range files {
		seen[strings.TrimSuffix(filepath.Base(file), ".toml")] = true
		if out, err := exec.CommandContext(t.Context(), binary(t), "config", "check", "--config",
			file).CombinedOutput(); err != nil {
			t.Errorf("%s: %v\n%s", file, err, out)
		}
	}
	for _, o := range optional {
		if !seen[o.sink] {
			t.Errorf("no example for %s", o.sink)
		}
	}
}
