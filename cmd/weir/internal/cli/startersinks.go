package cli

const (
	starterPassword = `# A file with the password, if the server needs one.
#password_file = "password"
`
	starterOrder = `
[drain]
# Batches are sent in parallel, so events can arrive out of order. With a key,
# the events that have the same value in that field arrive in order.
#order_key = "{.order}"
`
	starterOrderedBatches = `# With an order key, inserts many events of a key in one statement, which is much
# faster. Their rows share the value of now(), so sort them by seq.
ordered_batches = true
`
	starterJSON  = "content_type = \"application/json\"\n"
	starterTable = "before that, create the table that the configuration describes\n"
	starterLogin = "set password_file if the server needs a password\n"
)

// presetStarter returns the starter for a preset of the HTTP sink.
func presetStarter(preset string) sinkStarter {
	return sinkStarter{
		purpose: "Delivers events with the preset " + preset + ". See docs/sinks/presets.md.",
		rest: `# A file with a token or an API key, if the server needs one.
#token_file = "token"
`,
	}
}

// sinkStarters has a starter for each type of sink that keeps records.
var sinkStarters = map[string]sinkStarter{
	"http": {
		purpose: "Delivers JSON events to an HTTP endpoint, one POST request for each event.",
		rest: starterJSON + `#payload = "json" # makes a dead letter of an event that is not JSON
# A file with a bearer token, if the endpoint needs one.
#token_file = "token"

[drain]
# Requests are sent in parallel, so events can arrive out of order. With a key,
# the events that have the same value in that field arrive in order.
#order_key = "{.order}"
# Without a key, this orders all events, and stops at an event that fails.
#never_overtake = true
# Maximum requests per second, if the endpoint has a quota. 0.5 is 30 a minute.
#request_rate_limit = 0.5
`,
	},
	"postgres": {
		purpose: "Inserts each JSON event as a row in PostgreSQL. See docs/sinks/sql.md.",
		rest: starterPassword + `# The table must exist:
#   CREATE TABLE weir_records (
#     record_id text PRIMARY KEY,
#     payload   jsonb NOT NULL,
#     seq       bigint GENERATED ALWAYS AS IDENTITY
#   );
table = "weir_records"
payload_type = "jsonb"
` + starterOrderedBatches + starterOrder,
		todo: starterTable, needsLogin: starterLogin,
	},
	"mysql": {
		purpose: "Inserts each JSON event as a row in MySQL or MariaDB. See docs/sinks/sql.md.",
		rest: starterPassword + `# The table must exist:
#   CREATE TABLE weir_records (
#     record_id varchar(71) CHARACTER SET ascii NOT NULL UNIQUE,
#     payload   json NOT NULL,
#     seq       bigint AUTO_INCREMENT PRIMARY KEY
#   );
table = "weir_records"
payload_type = "json"
` + starterOrderedBatches + starterOrder,
		todo: starterTable, needsLogin: starterLogin,
	},
	"clickhouse": {
		purpose: "Inserts each event as a row in ClickHouse. See docs/sinks/clickhouse.md.",
		rest: starterPassword + `#tls = true
# The table must exist:
#   CREATE TABLE weir_records (record_id String, payload String)
#   ENGINE = ReplacingMergeTree ORDER BY record_id;
table = "weir_records"

[drain]
# Each batch makes a part that ClickHouse must merge, so batches are few and large.
linger = "1s"
batch_records = 50000
batch_bytes = "32MiB"
`,
		todo: starterTable, needsLogin: starterLogin,
	},
	"kafka": {
		purpose: "Writes each event to a Kafka topic. See docs/sinks/kafka.md.",
		rest: `# Events with the same value in this field go to the same partition.
# If you set order_key below, set this to the same field.
#key = "{.order}"
#tls = true
#sasl = "scram-sha-512"
#username = "weir"
` + starterPassword + starterOrder,
		todo: "before that, create the topic that the configuration names\n",
	},
	"nats": {
		purpose: "Publishes each event to a NATS JetStream stream. See docs/sinks/nats.md.",
		rest: `# A login, if the server needs one.
#username = "weir"
#password_file = "password"
` + starterOrder,
		todo: "before that, create a stream for the subject that the configuration names\n",
	},
	"s3": {
		purpose: "Writes batches of events as objects to S3. See docs/sinks/s3.md.",
		rest: `# Without these, weir uses the AWS credentials of its environment.
#access_key = "KEY"
#secret_key_file = "password"

[drain]
# Each batch is an object, so an event waits up to five minutes for others.
# weir drain wait sends it at once.
linger = "5m"
batch_records = 50000
batch_bytes = "32MiB"
sink_timeout = "3m"
`,
		todo: "before that, create the bucket\n", needsLogin: "give weir credentials for it\n",
	},
	"otlp": {
		purpose: "Sends each event as an OpenTelemetry log record. See docs/sources/otlp.md.",
		rest: `# A file with a bearer token, if the receiver needs one.
#token_file = "token"

# Takes logs, metrics and traces from SDKs too. The receiver must not be at these addresses.
#[source.otlp]
#listen = ["127.0.0.1:4317", "127.0.0.1:4318"]
`,
	},
	"weida": {
		purpose: "Sends JSON events to a hub, or to a queue of a weida broker. See docs/sources/hub.md.",
		rest:    starterJSON + starterOrder,
		todo:    "then have the hub or broker authorize the fingerprint that weir status shows\n",
	},
	"file": {
		purpose: "Appends each event to a file, as a line of JSON. See docs/sinks/file.md.",
		rest: `# Begins a new file at this size. weir never removes the old ones.
#rotate_bytes = "1GiB"
`,
	},
}
