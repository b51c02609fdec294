package main

import (
	"encoding/json"
	"errors"
	"io"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const module = "github.com/weir-agent/weir"

// edges lists what each package may import, from this module and from others. A name ending in
// "/..." includes all subpackages. A package that is not listed fails the test, which keeps the
// table complete.
var edges = map[string][]string{
	"wab/record":            {},
	"wab/vfs":               {"internal/ownership", "golang.org/x/sys/unix"},
	"wab/vfs/vfstest":       {"wab/vfs"},
	"wab/segment":           {"wab/record", "github.com/klauspost/compress/zstd"},
	"wab/segfile":           {"internal/storage/batchhash", "wab/record", "wab/segment", "wab/vfs"},
	"wab/quarantine":        {"wab/record", "wab/segfile", "wab/segment", "wab/vfs"},
	"wab/cursorfile":        {"wab/record", "wab/segfile", "wab/vfs"},
	"wab/folder":            {"wab/segfile", "wab/vfs"},
	"wab/chain":             {"wab/segfile", "wab/vfs"},
	"wab/internal/progress": {"wab/segfile", "wab/vfs"},
	"wab/recovery":          {"wab/chain", "wab/cursorfile", "wab/segment", "wab/segfile", "wab/vfs"},
	"wab": {
		"wab/record", "wab/vfs", "wab/segment", "wab/segfile", "wab/quarantine", "wab/cursorfile", "wab/folder",
		"wab/chain", "wab/recovery", "wab/internal/progress",
		"internal/event", "wab/internal/faults", "internal/histogram", "internal/storage/retained",
	},
	"internal/storage/retained": {"wab/segfile", "wab/vfs"},
	"wab/wabtest":               {"wab", "wab/record", "wab/vfs"},
	"sinks/discard":             {"sinks"},
	// A failing disk, for tests of the binary. No production package may import it.
	"wab/wabtest/disktest": {"wab/vfs", "wab/vfs/vfstest", "github.com/hanwen/go-fuse/v2/...", "golang.org/x/sys/unix"},

	"internal/storage/batchhash": {"wab/record", "golang.org/x/sys/cpu"},
	"internal/durabledir":        {},
	"internal/beat":              {},
	"internal/event":             {},
	"wab/internal/faults":        {},
	"sinks/internal/flow":        {},
	"internal/histogram":         {},
	"internal/unixsocket":        {"internal/ownership", "golang.org/x/sys/unix"},
	"internal/format/positions":  {},
	"internal/ownership":         {"golang.org/x/sys/unix"},
	"internal/format/storedhttp": {"github.com/fxamacker/cbor/v2", "github.com/klauspost/compress/..."},
	"internal/format/otlp": {
		"internal/format/storedhttp", "wab/record", "github.com/tidwall/gjson",
		"go.opentelemetry.io/proto/slim/otlp/...", "google.golang.org/protobuf/...",
	},
	"internal/test/testaddr":  {"internal/test/launch"}, // for tests only, like testclock
	"internal/test/testclock": {"internal/test/launchtest"},
	"internal/test/testtier":  {},
	"internal/units":          {},
	"internal/secretfile":     {},
	"internal/secret":         {"internal/secretfile", "internal/setting"},
	"internal/test/released":  {}, // only tests
	"internal/socketpath":     {"github.com/BurntSushi/toml"},
	"internal/setting":        {"internal/units", "github.com/BurntSushi/toml"},

	"internal/format/opening": {
		"internal/storage/batchhash", "internal/format/field",
		"internal/format/otlp",
		"internal/format/storedhttp", "internal/format/uplink", "sinks", "wab/record",
	},
	"internal/format/uplink": {"wab/record", "github.com/klauspost/compress/zstd"},
	"cmd/internal/expiry":    {"internal/secret", "internal/setting"},
	"cmd/internal/peers":     {"cmd/internal/expiry", "internal/secret", "internal/format/uplink", "weida"},
	"cmd/weir/internal/weidasource": {
		"internal/storage/batchhash", "wab/vfs",
		"cmd/internal/peers", "internal/setting", "internal/format/storedhttp", "internal/format/uplink", "sources", "wab", "wab/record",
		"weida", "weida/web", "golang.org/x/sync/semaphore",
	},

	// The harness of tests and benchmarks.
	"internal/test/settingtest": {"internal/setting"},
	"internal/test/secrettest":  {"internal/setting"},

	"internal/test/chart":       {},
	"internal/test/cmd/plant":   {},
	"internal/test/sweeptest":   {"wab/vfs", "wab/vfs/vfstest"},
	"internal/test/cmd/testrun": {"internal/ownership", "internal/test/testtier"},
	"internal/test/compattest": {
		"internal/test/launchtest", "internal/setting", "github.com/spf13/cobra", "github.com/spf13/pflag",
	},
	"internal/test/sampledata": {},
	"internal/test/relay":      {},
	"internal/test/ledger":     {},
	"internal/test/launch":     {},
	"internal/test/launchtest": {"golang.org/x/sys/unix", "internal/test/launch", "internal/test/testtier", "golang.org/x/sys/windows"},

	"ingest/frame": {"wab/record", "github.com/klauspost/crc32"},
	"ingest": {
		"internal/histogram", "internal/setting", "internal/units", "internal/unixsocket",
		"ingest/frame", "wab/record", "wab", "golang.org/x/sys/unix",
	},

	"sources":            {"wab", "wab/record"},
	"sources/sourcetest": {"sources", "wab", "wab/vfs", "wab/vfs/vfstest", "go.uber.org/goleak"},
	"sources/httpsource": {
		"github.com/klauspost/compress/...", "github.com/pierrec/lz4/v4",
		"internal/format/lines",
		"sources", "internal/secret", "internal/setting", "internal/format/storedhttp", "internal/unixsocket", "wab/record",
		"wab", "internal/format/otlp", "google.golang.org/protobuf/...", "google.golang.org/genproto/googleapis/rpc/...",
	},
	"sources/httpsource/sendertest": {}, // its test runs the weir program
	"sources/filesource": {
		"internal/beat",
		"sources", "internal/format/lines", "internal/setting", "wab", "wab/record", "github.com/bmatcuk/doublestar/v4",
		"github.com/fsnotify/fsnotify", "github.com/fxamacker/cbor/v2", "github.com/klauspost/compress/...",
		"golang.org/x/sys/unix",
	},
	"internal/format/lines": {"golang.org/x/text/encoding/..."},
	"sources/tlssource":     {"internal/secret", "internal/setting", "golang.org/x/sys/unix"},
	"internal/tlsdial":      {"internal/secretfile", "ingest/frame"},

	"sinks": {"wab/record"},
	"sinks/filesink": {
		"internal/format/opening",
		"sinks/internal/jsonscan",
		"sinks", "internal/ownership", "internal/setting", "wab/record", "wab/vfs",
	},
	"sinks/httpsink": {
		"sinks/internal/redact",
		"internal/format/field", "github.com/tidwall/gjson",
		"internal/format/opening",
		"sinks/internal/httpclient",
		"sinks/internal/renew",
		"sinks/internal/auth", "sinks/internal/jsonscan", "internal/format/positions",
		"internal/setting", "internal/format/storedhttp", "sinks", "sinks/setup", "wab/record",
		"google.golang.org/protobuf/encoding/protowire",
		"github.com/klauspost/compress/gzip", "github.com/klauspost/compress/zstd",
	},
	"sinks/httpsink/receivertest": {
		"internal/test/testaddr", "sinks/sinktest", // not the sink itself: its test runs the weir program
	},
	"sinks/otlpsink": {
		"go.opentelemetry.io/proto/slim/otlp/...",
		"internal/format/field",
		"internal/format/opening",
		"sinks/internal/httpclient", "sinks/internal/auth",
		"sinks/internal/renew", "internal/secret",
		"internal/format/otlp", "internal/setting", "internal/format/storedhttp", "sinks", "sinks/internal/patience", "sinks/setup",
		"wab/record", "github.com/klauspost/compress/gzip", "golang.org/x/sync/errgroup", "google.golang.org/grpc/...",
		"google.golang.org/genproto/googleapis/rpc/...", "google.golang.org/protobuf/proto",
	},
	"sinks/weidasink": {
		"internal/format/storedhttp",
		"sinks/internal/renew", "sinks/internal/flow", "internal/format/opening", "internal/setting", "internal/format/uplink", "sinks",
		"internal/format/field", "wab/record", "weida", "weida/web", "golang.org/x/sync/semaphore",
	},
	"sinks/sinktest": {
		"internal/test/sampledata",
		"internal/test/launch", "internal/test/testaddr", "internal/test/testtier", "sinks", "wab/record", "go.uber.org/goleak",
	},
	"sinks/setup": {"internal/secret", "internal/setting", "golang.org/x/sys/unix"},
	"sinks/internal/auth": {
		"internal/setting", "sinks", "sinks/setup", "golang.org/x/oauth2/...", "github.com/aws/aws-sdk-go-v2/...",
		"github.com/aws/smithy-go/...",
	},
	"sinks/internal/jsonscan": {},
	"sinks/internal/patience": {"sinks/internal/flow", "sinks"},
	"sinks/internal/renew":    {"sinks"},
	"sinks/internal/redact":   {"wab/record", "github.com/tidwall/gjson"},
	"sinks/internal/sqlsink": {
		"internal/format/opening", "internal/format/field", "github.com/tidwall/gjson",
		"internal/setting", "sinks", "sinks/internal/jsonscan", "sinks/setup", "wab/record",
	},
	"sinks/internal/httpclient": {
		"sinks/internal/auth", "sinks/internal/renew", "github.com/hashicorp/go-retryablehttp",
		"sinks/internal/flow", "internal/setting", "sinks", "sinks/setup",
	},
	"internal/format/field": {
		"internal/setting", "wab/record", "github.com/tidwall/gjson",
	},
	"sinks/internal/sqlsink/sqltest": {
		"internal/test/launch", "internal/test/launchtest", "sinks", "sinks/sinktest",
	},
	"sinks/natssink": {
		"internal/format/field",
		"sinks/internal/renew",
		"sinks/internal/patience",
		"internal/setting", "sinks", "sinks/setup", "wab/record", "github.com/nats-io/nats.go/...",
		"github.com/nats-io/nkeys",
	},
	"sinks/natssink/natstest": {"internal/test/testaddr", "sinks/sinktest", "github.com/nats-io/nats.go/..."},
	"sinks/kafkasink": {
		"internal/format/field",
		"sinks/internal/renew",
		"sinks/internal/auth", "sinks/internal/patience",
		"internal/setting", "sinks", "sinks/setup", "wab/record", "github.com/twmb/franz-go/pkg/kerr",
		"github.com/twmb/franz-go/pkg/kgo",
		"github.com/twmb/franz-go/pkg/kmsg", "github.com/twmb/franz-go/pkg/sasl/...",
	},
	"sinks/kafkasink/kafkatest": {
		"internal/test/testaddr", "internal/test/testtier", "sinks/sinktest", "github.com/twmb/franz-go/pkg/kerr",
		"github.com/twmb/franz-go/pkg/kgo", "github.com/twmb/franz-go/pkg/kmsg",
	},
	"sinks/pgsink": {
		"sinks/internal/redact",
		"internal/format/field",
		"internal/secretfile",
		"sinks/internal/patience", "sinks/internal/sqlsink",
		"internal/setting", "sinks", "sinks/setup", "wab/record", "github.com/jackc/pgx/v5",
		"github.com/jackc/pgx/v5/pgconn",
	},
	"sinks/clickhousesink": {
		"sinks/internal/redact",
		"sinks/internal/patience", "sinks/internal/sqlsink",
		"internal/setting", "sinks", "sinks/setup", "wab/record", "github.com/ClickHouse/clickhouse-go/v2/...",
	},
	"sinks/clickhousesink/clickhousetest": {
		"internal/test/testaddr", "sinks/sinktest",
		"github.com/ClickHouse/clickhouse-go/v2/...",
	},
	"sinks/mysqlsink": {
		"sinks/internal/redact",
		"internal/format/field",
		"sinks/internal/patience", "sinks/internal/sqlsink",
		"internal/setting", "sinks", "sinks/setup", "wab/record",
		"github.com/go-sql-driver/mysql",
	},
	"sinks/mysqlsink/mysqltest": {"internal/test/testaddr", "sinks/sinktest", "github.com/go-sql-driver/mysql"},
	"sinks/pgsink/pgtest":       {"internal/test/testaddr", "internal/test/testtier", "sinks/sinktest", "github.com/jackc/pgx/v5"},
	"sinks/s3sink": {
		"wab/record",
		"sinks/internal/renew",
		"sinks/internal/patience",
		"internal/setting", "sinks", "sinks/filesink", "sinks/setup", "github.com/aws/aws-sdk-go-v2/...",
		"github.com/aws/smithy-go/...",
		"github.com/klauspost/compress/gzip", "github.com/klauspost/compress/zstd",
	},
	"sinks/s3sink/s3test": {
		"internal/test/testaddr", "sinks/sinktest", "github.com/aws/aws-sdk-go-v2/...",
		"github.com/klauspost/compress/gzip", "github.com/klauspost/compress/zstd",
	},

	// The weida library, from the top layer down.
	"weida": {
		"internal/event", "weida/redial", "weida/session", "weida/report", "weida/sendqueue", "weida/message",
		"weida/identity", "weida/wire", "weida/transport", "weida/transport/quictransport",
		"weida/transport/localtransport",
	},
	"weida/redial": {
		"weida/internal/rotation",
		"internal/event", "weida/session", "weida/message", "weida/identity", "weida/transport",
		"weida/transport/quictransport", "weida/transport/localtransport",
	},
	"weida/session": {
		"internal/event", "weida/order", "weida/report", "weida/sendqueue", "weida/message", "weida/identity",
		"weida/internal/budget",
		"weida/wire", "weida/transport", "weida/transport/quictransport", "weida/transport/localtransport",
	},
	"weida/internal/budget": {},
	"weida/internal/origin": {},
	"weida/internal/seqmap": {},

	"weida/internal/rotation": {},
	"weida/order":             {"internal/event", "weida/message", "weida/wire", "weida/transport"},
	"weida/report":            {"internal/event", "weida/message", "weida/wire", "weida/transport"},
	"weida/sendqueue":         {"internal/event", "weida/wire", "weida/transport"},
	"weida/message":           {"weida/identity", "weida/wire", "weida/transport"},
	"weida/identity": {
		"internal/secretfile",
		"internal/durabledir", "internal/ownership", "weida/transport", "weida/transport/localtransport",
	},

	"weida/wire":                     {"github.com/fxamacker/cbor/v2"},
	"weida/transport":                {"internal/event"},
	"weida/transport/simnet":         {},
	"weida/transport/localtransport": {"weida/transport", "internal/event", "internal/unixsocket"},
	"weida/transport/transporttest":  {"weida/transport"},
	"weida/transport/quictransport": {
		"weida/transport", "internal/event", "github.com/quic-go/quic-go/...", "golang.org/x/net/ipv4",
		"golang.org/x/sys/unix",
	},

	"weida/web": {
		"weida/internal/rotation",
		"weida", "weida/message", "weida/session", "weida/transport", "weida/transport/quictransport",
		"weida/web/internal/mux", "github.com/coder/websocket", "github.com/quic-go/quic-go/...",
		"weida/wire", "github.com/quic-go/webtransport-go",
	},
	"weida/web/internal/mux": {"internal/event", "weida/transport", "weida/wire"},

	"weida/queue": {"weida"},
	"weida/weidaraft": {
		"internal/event", "weida", "weida/transport", "weida/transport/quictransport", "github.com/hashicorp/raft",
		"golang.org/x/sync/semaphore",
	},
	"weida/weidaraft/kvstore": {
		"weida", "weida/weidaraft", "github.com/hashicorp/raft", "github.com/hashicorp/raft-boltdb/v2",
	},

	"weida/interop": {}, // tests only
	"weida/broker": {
		"internal/storage/batchhash", "internal/format/uplink", "wab/record", "weida", "weida/transport", "weida/wire", "internal/event",
		"weida/internal/origin", "weida/internal/seqmap",
	},

	"weida/internal/backlog": {"weida/broker", "weida/internal/origin", "weida/internal/seqmap"},
	"weida/broker/journal":   {"weida/broker", "weida/internal/backlog"},
	"weida/broker/wabstore": {
		"internal/durabledir", "weida/broker", "weida/internal/backlog", "weida/wire", "wab", "wab/record",
		"wab/segfile", "wab/vfs",
	},

	"internal/storage/tally":      {"wab/cursorfile", "wab/segfile"},
	"internal/storage/cursorplan": {"wab/cursorfile", "wab/record", "wab/segfile"},
	"drain": {
		"internal/storage/tally",
		"internal/histogram", "internal/setting", "internal/units", "wab", "sinks", "wab/record",
		"drain/deadletter", "wab/segfile", "golang.org/x/sys/unix",
		"drain/internal/blame", "drain/internal/pace", "drain/internal/schedule",
	},
	"drain/internal/blame":    {},
	"drain/internal/pace":     {},
	"drain/internal/schedule": {},
	"drain/fanout":            {"wab", "wab/cursorfile", "wab/record", "wab/segfile", "wab/vfs", "internal/storage/cursorplan"},
	"drain/deadletter":        {"wab/record", "wab/segfile", "wab/segment", "wab/vfs", "internal/event"},

	// The broker's connectors.
	"weida/connector": {
		"github.com/eclipse/paho.golang/...", "github.com/nats-io/nats.go/...", "github.com/rabbitmq/amqp091-go",
		"github.com/twmb/franz-go/...", "golang.org/x/sync/errgroup", "internal/connectors/foreign",
	},
	"internal/connectors": {
		"internal/connectors/...", "weida", "weida/queue", "weida/broker", "weida/connector", "golang.org/x/sync/...",
	},
	"internal/connectors/foreign": {},
	"internal/connectors/socket":  {"weida/connector"},
	"internal/connectors/nng":     {"internal/connectors/socket", "weida/connector"},
	"internal/connectors/zeromq": {
		"internal/connectors/foreign", "internal/connectors/socket", "weida/connector", "github.com/go-zeromq/zmq4/...",
	},
	"internal/connectors/amqp1": {
		"internal/connectors/foreign", "weida/connector", "github.com/Azure/go-amqp", "golang.org/x/sync/...",
	},
	"cmd/weida/internal/connectorcmd": {"cmd/weida/internal/brokerapi", "github.com/spf13/cobra"},

	// Clustered queues, built only with -tags cluster.
	"internal/replication": {},
	"weida/cluster/engine": {
		"internal/replication", "weida", "github.com/nats-io/nats-server/v2/server", "github.com/nats-io/nats.go/...",
	},
	"weida/cluster/compaction": {"weida/broker", "weida/broker/journal"},
	"weida/cluster": {
		"internal/format/uplink", "internal/replication",
		"weida/cluster/compaction", "internal/connectors", "weida/transport",
		"golang.org/x/sync/errgroup", "weida/connector", "weida/cluster/engine", "internal/event", "weida",
		"weida/broker", "weida/internal/backlog", "weida/wire",
		"github.com/nats-io/nats.go", "github.com/nats-io/nats.go/jetstream",
	},

	"conformance/internal/behaviour": {"ingest/frame"},
	"conformance/internal/godriver":  {"clients/go"},

	"conformance":                 {"conformance/internal/behaviour", "ingest/frame", "internal/tlsdial", "wab/record", "weida/wire"},
	"conformance/cmd/conformance": {"conformance", "ingest/frame", "wab/record"},
	"clients/go":                  {"ingest/frame", "internal/socketpath", "internal/tlsdial", "internal/unixsocket", "wab/record"},
	"clients/go/internal/lines":   {"clients/go", "ingest/frame", "wab/record"},
	"clients/go/internal/speed":   {"clients/go"},
	"clients/go/internal/outbox":  {"clients/go", "ingest/frame", "github.com/jackc/pgx/v5"},
	"docs/receivers/go":           {},

	"cmd/weir": {"cmd/weir/internal/cli"},
	// Shared by both daemons.
	"cmd/internal/command":   {"internal/setting", "github.com/spf13/cobra", "github.com/spf13/pflag"},
	"cmd/internal/service":   {"internal/ownership", "internal/setting", "wab/vfs"},
	"cmd/internal/httpadmin": {"internal/setting", "internal/unixsocket"},
	"cmd/weir/internal/config": {
		"cmd/internal/expiry",
		"internal/secret",
		"internal/format/field",
		"cmd/weir/internal/weidasource",
		"internal/format/opening",
		"internal/units",
		"internal/secretfile",
		"wab/segment", "sinks/setup",
		"internal/setting", "cmd/internal/httpadmin", "cmd/internal/service", "drain", "ingest", "wab", "sinks",
		"sinks/clickhousesink", "sinks/filesink",
		"sinks/httpsink", "sinks/kafkasink", "sinks/mysqlsink", "sinks/natssink", "sinks/pgsink", "sinks/s3sink",
		"sinks/weidasink", "sinks/otlpsink", "internal/format/otlp",
		"sources/filesource", "sources/httpsource", "sources/tlssource", "wab/record",
	},
	"cmd/weir/internal/account": {
		"cmd/weir/internal/admin", "drain", "drain/deadletter", "drain/fanout", "internal/storage/tally", "wab",
		"wab/cursorfile", "wab/quarantine", "wab/record", "wab/segfile", "wab/segment", "wab/vfs",
	},
	"cmd/weir/internal/condition": {
		"cmd/weir/internal/account", "cmd/weir/internal/admin", "internal/storage/tally", "internal/units",
	},
	"cmd/weir/internal/replay": {
		"cmd/weir/internal/account", "cmd/weir/internal/config", "cmd/weir/internal/inventory", "drain",
		"drain/deadletter", "internal/format/opening", "internal/storage/retained", "internal/storage/tally", "internal/units", "sinks",
		"sinks/filesink", "wab", "wab/cursorfile", "wab/record", "wab/segfile", "wab/segment", "wab/vfs",
	},
	"cmd/weir/internal/locate": {
		"internal/storage/retained",
		"cmd/weir/internal/account", "cmd/weir/internal/config", "cmd/weir/internal/inventory", "drain/deadletter",
		"internal/format/opening", "internal/format/storedhttp", "internal/storage/tally", "wab/cursorfile", "wab/quarantine", "wab/record",
		"wab/segfile", "wab/segment", "wab/vfs",
	},
	"cmd/weir/internal/metrics": {
		"cmd/weir/internal/condition",
		"internal/histogram", "cmd/weir/internal/admin", "github.com/prometheus/client_golang/...",
		"go.opentelemetry.io/...",
	},
	"cmd/weir/internal/admin": {
		"internal/format/opening",
		"internal/units",
		"wab", "cmd/internal/httpadmin", "cmd/weir/internal/history", "drain/deadletter",
		"wab/record",
	},
	"cmd/weir/internal/inventory": {
		"internal/storage/cursorplan", "internal/storage/retained", "sinks/setup",
		"internal/format/opening",
		"cmd/weir/internal/config", "wab/cursorfile", "wab/quarantine", "wab/record", "wab/segfile", "wab/segment",
		"wab/vfs", "drain/deadletter",
	},
	"cmd/weir/internal/history": {"wab/vfs"},
	"cmd/weir/internal/receive": {
		"internal/format/positions", "sinks/filesink", "wab/record", "wab/vfs", "github.com/klauspost/compress/gzip",
		"github.com/klauspost/compress/zstd",
	},
	"cmd/weir/internal/contenttype": {"sinks", "wab/record"},
	"cmd/weir/internal/daemon": {
		"cmd/internal/expiry",
		"internal/format/uplink",
		"internal/beat",
		"cmd/internal/command", "cmd/weir/internal/contenttype",
		"internal/format/opening",
		"cmd/weir/internal/weidasource",
		"cmd/weir/internal/account", "cmd/weir/internal/condition", "internal/storage/tally", "wab/cursorfile",
		"internal/unixsocket",
		"internal/durabledir", "wab/segment", "cmd/weir/internal/inventory",
		"internal/histogram", "internal/setting", "internal/units", "cmd/internal/httpadmin", "cmd/internal/service",
		"cmd/weir/internal/admin", "cmd/weir/internal/config", "cmd/weir/internal/history",
		"cmd/weir/internal/metrics", "drain",
		"drain/deadletter", "drain/fanout", "ingest", "ingest/frame", "sinks", "sources", "sources/filesource",
		"sources/httpsource", "sources/tlssource",
		"wab", "wab/chain", "wab/quarantine", "wab/record", "wab/segfile", "wab/vfs",
	},
	"cmd/weir/internal/cli": {
		"cmd/weir/internal/replay", "github.com/spf13/pflag",
		"cmd/weir/internal/contenttype", "internal/socketpath", "sinks/httpsink",
		"internal/format/opening",
		"internal/ownership",
		"cmd/weir/internal/account", "cmd/weir/internal/condition", "cmd/weir/internal/locate", "wab/cursorfile",
		"internal/format/lines",
		"wab/chain", "wab/segment", "cmd/weir/internal/inventory",
		"sinks", "sources",
		"cmd/internal/command", "cmd/internal/service", "internal/setting", "internal/format/storedhttp", "internal/units",
		"cmd/weir/internal/admin", "cmd/weir/internal/config", "cmd/weir/internal/daemon",
		"cmd/weir/internal/receive", "clients/go",
		"ingest/frame", "wab", "wab/quarantine", "wab/record", "wab/segfile", "wab/vfs", "drain/deadletter",
		"github.com/spf13/cobra", "github.com/schollz/progressbar/v3", "golang.org/x/term",
	},
	"cmd/weir/internal/demo": {"internal/test/ledger", "internal/test/launch", "clients/go"},
	"cmd/weir/internal/docgen": {
		"cmd/weir/internal/cli", "cmd/weir/internal/config", "cmd/weir/internal/metrics", "internal/setting",
		"cmd/internal/reference",
	},
	"cmd/internal/reference":    {"github.com/spf13/cobra", "github.com/spf13/cobra/doc", "github.com/spf13/pflag"},
	"cmd/weida/internal/docgen": {"cmd/internal/reference", "cmd/weida/internal/cli"},

	"cmd/weida":                    {"cmd/weida/internal/cli"},
	"cmd/weida/internal/exit":      {"cmd/internal/command", "weida"},
	"cmd/weida/internal/framing":   {},
	"cmd/weida/internal/peerflags": {"cmd/weida/internal/exit", "weida", "weida/web", "github.com/spf13/pflag"},
	// Apart from the store, only the broker daemon uses both weida and wab.
	"cmd/weida/internal/brokerapi": {},
	"cmd/weida/internal/queuecmd": {
		"cmd/weida/internal/brokerapi", "cmd/weida/internal/exit",
		"github.com/spf13/cobra",
	},
	"cmd/weida/internal/brokerd": {
		"cmd/internal/expiry",
		"cmd/internal/peers",
		"weida/web", "internal/durabledir", "internal/connectors", "weida/session", "weida/transport",
		"internal/secret", "internal/secretfile", "internal/unixsocket", "weida/connector", "internal/replication",
		"cmd/internal/command", "cmd/internal/httpadmin", "cmd/internal/service", "internal/setting",
		"cmd/weida/internal/brokerapi", "wab", "wab/record", "wab/segfile", "weida", "weida/broker",
		"weida/broker/wabstore", "weida/cluster", "github.com/prometheus/client_golang/...", "github.com/spf13/cobra",
	},
	"cmd/weida/internal/clustercmd": {
		"internal/secretfile",
		"internal/durabledir",
		"cmd/weida/internal/brokerapi", "cmd/weida/internal/exit", "internal/units", "weida/cluster",
		"github.com/spf13/cobra", "github.com/spf13/pflag",
	},
	"cmd/weida/internal/cli": {
		"cmd/weida/internal/clustercmd", "cmd/weida/internal/connectorcmd", "internal/secretfile", "weida/web",
		"cmd/internal/command",
		"cmd/weida/internal/brokerd", "cmd/weida/internal/queuecmd",
		"cmd/weida/internal/exit", "cmd/weida/internal/framing", "cmd/weida/internal/peerflags", "weida",
		"weida/wire", "github.com/spf13/cobra",
	},

	"cmd/weir-bench": {"cmd/weir-bench/internal/cli"},
	"cmd/weir-bench/internal/load": {
		"internal/test/sampledata",
		"ingest/frame", "wab/record", "github.com/HdrHistogram/hdrhistogram-go",
		"golang.org/x/sys/unix",
	},
	"cmd/weir-bench/internal/baseline": {
		"cmd/weir-bench/internal/load", "ingest/frame", "wab/record",
		"github.com/klauspost/crc32", "github.com/HdrHistogram/hdrhistogram-go", "golang.org/x/sys/unix",
	},
	"cmd/weir-bench/internal/compare": {
		"internal/test/sampledata",
		"cmd/weir-bench/internal/load", "cmd/weir-bench/internal/proc", "ingest/frame", "wab/record",
		"golang.org/x/sys/unix",
	},
	"cmd/weir-bench/internal/proc": {"internal/test/launch", "golang.org/x/sys/unix"},
	"cmd/weir-bench/internal/streams": {
		"cmd/weir-bench/internal/load", "cmd/weir-bench/internal/proc", "weida", "weida/transport",
		"weida/transport/quictransport", "weida/web", "weida/wire", "github.com/HdrHistogram/hdrhistogram-go",
	},
	"cmd/weir-bench/internal/report": {"internal/test/chart", "cmd/weir-bench/internal/load"},
	// Imports wab for the store's options.
	"cmd/weir-bench/internal/forward": {
		"internal/test/sampledata",
		"cmd/weir-bench/internal/load", "cmd/weir-bench/internal/proc", "weida",
		"weida/broker", "weida/broker/wabstore", "wab",
	},
	"cmd/weir-bench/internal/chaos": {
		"cmd/weir-bench/internal/endpoint",
		"internal/test/launch", "clients/go", "cmd/weir-bench/internal/proc", "wab", "weida", "weida/broker",
		"weida/broker/wabstore", "weida/queue",
		"internal/test/ledger", "golang.org/x/sys/unix", "golang.org/x/time/rate",
	},
	"cmd/weir-bench/internal/outage": {
		"internal/test/chart", "cmd/weir-bench/internal/forward", "weida/queue",
		"internal/test/launch", "cmd/weir-bench/internal/proc", "sinks", "sinks/weidasink", "wab/record", "weida",
	},
	"cmd/weir-bench/internal/uplinks": {
		"clients/go",
		"internal/test/sampledata",
		"cmd/weir-bench/internal/load", "cmd/weir-bench/internal/proc", "cmd/weir-bench/internal/report",
		"internal/test/launch", "internal/test/relay", "internal/format/uplink", "weida",
	},
	"cmd/weir-bench/internal/endpoint": {},
	"cmd/weir-bench/internal/simulate": {},
	"cmd/weir-bench/internal/quota": {
		"clients/go", "cmd/weir-bench/internal/endpoint", "cmd/weir-bench/internal/proc", "internal/test/launch",
	},
	"cmd/weir-bench/internal/trouble": {
		"cmd/weir-bench/internal/endpoint",
		"clients/go", "cmd/weir-bench/internal/proc", "internal/test/launch",
	},
	"cmd/weir-bench/internal/agents": {
		"clients/go",
		"cmd/weir-bench/internal/endpoint", "internal/test/sampledata",
		"cmd/weir-bench/internal/load", "cmd/weir-bench/internal/proc", "cmd/weir-bench/internal/report",
		"internal/test/launch", "github.com/HdrHistogram/hdrhistogram-go", "golang.org/x/sync/errgroup",
		"go.opentelemetry.io/proto/slim/otlp/...", "google.golang.org/protobuf/proto",
	},
	"cmd/weir-bench/internal/cli": {
		"cmd/weir-bench/internal/endpoint", "internal/test/sampledata",
		"cmd/weir-bench/internal/uplinks", "internal/test/relay",
		"internal/test/launch",
		"cmd/weir-bench/internal/baseline", "cmd/weir-bench/internal/chaos", "cmd/weir-bench/internal/compare",
		"cmd/weir-bench/internal/forward", "cmd/weir-bench/internal/load", "cmd/weir-bench/internal/proc",
		"cmd/weir-bench/internal/outage", "cmd/weir-bench/internal/report", "cmd/weir-bench/internal/agents",
		"cmd/weir-bench/internal/quota", "cmd/weir-bench/internal/trouble", "golang.org/x/sync/errgroup",
		"cmd/weir-bench/internal/simulate", "cmd/weir-bench/internal/streams",
		"ingest/frame", "wab/record", "github.com/spf13/cobra",
		"weida",
	},
}

type listed struct {
	ImportPath, Name, Doc string
	Imports, GoFiles      []string
}

func goList(t *testing.T) []listed {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "go", "list", "-tags", "cluster", "-json=ImportPath,Name,Doc,Imports,GoFiles", module+"/...")
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	var all []listed
	for dec := json.NewDecoder(strings.NewReader(string(out))); ; {
		var p listed
		if err := dec.Decode(&p); errors.Is(err, io.EOF) {
			return all
		} else if err != nil {
			t.Fatal(err)
		}
		all = append(all, p)
	}
}

func allowed(table []string, imp string) bool {
	return slices.ContainsFunc(table, func(a string) bool {
		prefix, below := strings.CutSuffix(a, "/...")
		return imp == a || below && (imp == prefix || strings.HasPrefix(imp, prefix+"/"))
	})
}

// A package that users can import is on the page of the Go API, or its first sentence names the one to use.
func TestUsersFindTheirPackage(t *testing.T) {
	page, err := os.ReadFile("../../docs/compatibility.md")
	if err != nil {
		t.Fatal(err)
	}
	plugin := regexp.MustCompile(`^sinks/(\w+sink|discard)$|^sources/\w+source$`) // the page names their directories
	for _, p := range goList(t) {
		name := strings.TrimPrefix(p.ImportPath, module+"/")
		if p.Name == "main" || len(p.GoFiles) == 0 || slices.Contains(strings.Split(name, "/"), "internal") {
			continue
		}
		if named := plugin.MatchString(name) || strings.Contains(string(page), "`"+name+"`"); named == strings.Contains(p.Doc, " instead") {
			t.Errorf("%s: docs/compatibility.md names it: %v; its first sentence is %q", name, named, p.Doc)
		}
	}
}

// TestImports fails on any import that edges does not allow.
func TestImports(t *testing.T) {
	packages := goList(t)
	if len(packages) < len(edges)/2 {
		t.Fatalf("go list found %d packages only", len(packages))
	}
	for _, p := range packages {
		name := strings.TrimPrefix(p.ImportPath, module+"/")
		table, ok := edges[name]
		if !ok {
			t.Errorf("package %s is not in the import table", name)
			continue
		}
		for _, imp := range p.Imports {
			if ours, ok := strings.CutPrefix(imp, module+"/"); ok {
				imp = ours
			} else if !strings.Contains(strings.SplitN(imp, "/", 2)[0], ".") {
				continue // the standard library
			}
			if !allowed(table, imp) {
				t.Errorf("package %s imports %s, which the table does not allow", name, imp)
			}
			if strings.HasSuffix(imp, "test") && !strings.HasSuffix(name, "test") && name != "internal/test/testclock" {
				t.Errorf("package %s imports the test package %s", name, imp)
			}
		}
	}
}

// A program that uses weida or its broker links the Web binding only if it imports it.
func TestTheWebBindingIsLeftOut(t *testing.T) {
	for pkg, want := range map[string]bool{"weida": false, "weida/broker/wabstore": false, "weida/web": true} {
		out, err := exec.CommandContext(t.Context(), "go", "list", "-deps", module+"/"+pkg).Output()
		if err != nil {
			t.Fatalf("go list: %v", err)
		}
		for _, part := range []string{"weida/web", "websocket", "http3"} {
			if got := strings.Contains(string(out), part); got != want {
				t.Errorf("%s links %s: %t", pkg, part, got)
			}
		}
	}
}

// A worker does not link the broker, and neither binary links Raft.
func TestTheBrokerAndRaftAreLeftOut(t *testing.T) {
	unwanted := map[string]string{"weida/queue": "weida/broker", "cmd/weir": "hashicorp/raft", "cmd/weida": "hashicorp/raft"}
	for pkg, part := range unwanted {
		out, err := exec.CommandContext(t.Context(), "go", "list", "-deps", "-tags", "cluster", module+"/"+pkg).Output()
		if err != nil {
			t.Fatalf("go list: %v", err)
		}
		if strings.Contains(string(out), part) {
			t.Errorf("%s links %s", pkg, part)
		}
	}
}

// Without -tags cluster, neither weida nor weir links the cluster engine.
func TestClustersAreLeftOut(t *testing.T) {
	for _, tags := range []string{"", "cluster"} {
		out, err := exec.CommandContext(t.Context(), "go", "list", "-deps", "-tags", tags, "../weida", ".").Output()
		if err != nil {
			t.Fatalf("go list: %v", err)
		}
		if got := strings.Contains(string(out), "nats-server"); got != (tags == "cluster") {
			t.Errorf("with -tags %q the engine is built in: %t", tags, got)
		}
	}
}
