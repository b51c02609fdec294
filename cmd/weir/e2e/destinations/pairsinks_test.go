//go:build servers

package destinations

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/weir-agent/weir/internal/test/clickhousetest"
	"github.com/weir-agent/weir/internal/test/kafkatest"
	"github.com/weir-agent/weir/internal/test/launch"
	"github.com/weir-agent/weir/internal/test/mysqltest"
	"github.com/weir-agent/weir/internal/test/natstest"
	"github.com/weir-agent/weir/internal/test/pgtest"
	"github.com/weir-agent/weir/internal/test/receivertest"
	"github.com/weir-agent/weir/internal/test/s3test"
	"github.com/weir-agent/weir/internal/test/testaddr"
	"github.com/weir-agent/weir/sinks/sinktest"
)

// What a server can be asked for.
const (
	byFieldAndTime = "field, time"
	byField        = "field"
	byNothing      = "–"
)

// pairQuery asks a server the question, or for all that it has, with a record on each line. Servers that weir reaches
// over HTTP answer only the question, since a proxy can record what they get.
type pairQuery func(all bool) string

// pairSink is a row of the table in TestEveryPair.
type pairSink struct {
	title, kind, findsBy string
	// start starts a server, and returns the sink's settings and a function that asks the question.
	start func(*testing.T) (settings string, ask pairQuery)
	paths string
	// format is set if the server takes only records in a format of its own.
	format func(pairEvent) string
}

const (
	pairTime    = "time_field = '{.at}'\n"
	pairColumns = pairTime + "table = 'events'\n" +
		"columns = { customer = '{.customer}', pod = '{pod}', at = '{time}', message = '{message}' }\n"
	pairLabels = "labels = { customer = '{.customer}' }"
	pairLogs   = "'/v1/logs', '/records'"
)

var pairSinks = []pairSink{
	{"PostgreSQL", "postgres", byFieldAndTime, pairPostgres, "", nil},
	{"MySQL", "mysql", byFieldAndTime, pairMySQL, "", nil},
	{"Kafka", "kafka", byFieldAndTime, pairKafka, "", nil},
	{"NATS", "nats", byField, pairNATS, "", nil},
	{"OTLP", "otlp", byFieldAndTime, pairCollector(pairTime), "", nil},
	{"Elasticsearch", "http", byFieldAndTime, pairOpenSearch, "", nil},
	{"VictoriaLogs", "http", byFieldAndTime, pairLogStore("victorialogs", "", "", "customer:=cart or pod:=cart"), pairLogs, nil},
	{
		"Loki", "http", byFieldAndTime,
		pairLogStore("loki", "/insert/loki/api/v1/push", pairLabels, `{customer="cart"} or {pod="cart"}`), pairLogs, nil,
	},
	{"Datadog", "http", byFieldAndTime, pairLogStore("datadog", "", pairLabels, "customer:=cart or pod_name:=cart"), pairLogs, nil},
	{
		"Splunk", "http", byFieldAndTime,
		pairLogStore("splunk", "", "labels = { source = '{.customer}' }", `source:=cart or "fields.pod":=cart`), "", nil,
	},
	{"InfluxDB", "http", byFieldAndTime, pairInfluxDB, "", func(e pairEvent) string {
		return fmt.Sprintf("events,customer=%s,message=%s n=1 %d", e.owner, e.text, e.at.UnixNano())
	}},
	{"preset otlp", "http", byFieldAndTime, pairCollector("preset = 'otlp'"), "", func(e pairEvent) string { return pairExport("logs", e) }},
	{"preset clickhouse", "http", byNothing, pairClickHousePreset, "", pairOrder},
	{"ClickHouse", "clickhouse", byNothing, pairClickHouse, "", nil},
	{"S3", "s3", byNothing, pairS3, "", nil},
	{"file", "file", byNothing, pairFile, "", nil},
	{"HTTP", "http", byNothing, pairEndpoint("ndjson"), "", nil},
	{"HTTP replay", "http", byNothing, pairEndpoint("request"), "", nil},
	{"weida", "weida", byNothing, pairHub, "", nil},
}

// pairRange formats the start and the end of the question's range into text.
func pairRange(text, layout string) string {
	return fmt.Sprintf(text, pairFrom.Format(layout), pairTo.Format(layout))
}

func inPairRange(at time.Time) bool { return at.After(pairFrom) && at.Before(pairTo) }

const pairWhere = " FROM events WHERE 'cart' IN (customer, pod) AND at BETWEEN '%s' AND '%s'"

func pairLogin(url, passwordFile string) string {
	return fmt.Sprintf("url = %q\npassword_file = %q\n", url, passwordFile)
}

func pairPostgres(t *testing.T) (string, pairQuery) {
	server := pgtest.Start(t, "")
	server.Exec("CREATE TABLE events (record_id text PRIMARY KEY, customer text, pod text, at timestamptz, message text)")
	conn := server.Connect()
	return pairColumns + pairLogin(server.URL("weir"), pgtest.PasswordFile(t)), func(all bool) (answer string) {
		query := "SELECT string_agg(message, ' ')" + pairRange(pairWhere, time.RFC3339)
		if all {
			query = `SELECT string_agg(to_json(events)::text, E'\n') FROM events`
		}
		if err := conn.QueryRow(t.Context(), query).Scan(&answer); err != nil {
			t.Fatal(err)
		}
		return answer
	}
}

func pairMySQL(t *testing.T) (string, pairQuery) {
	server := mysqltest.Start(t)
	server.Exec("CREATE TABLE events (record_id char(71) PRIMARY KEY, customer text, pod text, at datetime, message text)")
	return pairColumns + pairLogin(server.URL("weir"), mysqltest.PasswordFile(t)), func(all bool) string {
		if all {
			return pairLines(server.Rows("SELECT record_id, JSON_ARRAY(customer, pod, at, message) FROM events"))
		}
		return fmt.Sprint(server.Rows("SELECT record_id, message" + pairRange(pairWhere, time.DateTime)))
	}
}

func pairKafka(t *testing.T) (string, pairQuery) {
	server := kafkatest.Start(t, kafkatest.Config{})
	server.AddTopic("events", 2)
	const settings = "topic = 'events'\nkey = '{.customer|unknown}/{pod|unknown}'\n"
	return pairTime + settings + "brokers = '" + server.Address + "'", func(all bool) (answer string) {
		for _, r := range server.Records("events") {
			if all {
				answer += fmt.Sprintf("%d %q %d %q %q\n", r.Partition, r.Key, r.Timestamp.UnixMilli(), r.Headers, r.Value)
			} else if bytes.Contains(r.Key, []byte("cart")) && inPairRange(r.Timestamp) {
				answer += string(r.Value) + "\n"
			}
		}
		return answer
	}
}

func pairNATS(t *testing.T) (string, pairQuery) {
	server := natstest.Start(t, "")
	js := natstest.Connect(t, server.URL())
	natstest.AddStream(t, js, jetstream.StreamConfig{Name: "S", Subjects: []string{"s.>"}})
	return "subject = 's.{.customer}.{pod}'\nurl = '" + server.URL() + "'", func(all bool) (answer string) {
		for _, m := range natstest.Messages(t, js, "S") {
			if all {
				answer += fmt.Sprintf("%s %q %q\n", m.Subject(), m.Headers(), m.Data())
			} else if m.Subject() == "s.cart.unknown" || m.Subject() == "s.unknown.cart" {
				answer += string(m.Data()) + "\n"
			}
		}
		return answer
	}
}

// pairCollector searches the Collector's file. Each resource there has one item.
func pairCollector(settings string) func(*testing.T) (string, pairQuery) {
	const config = `{receivers: {otlp: {protocols: {http: {endpoint: %q}}}}, exporters: {file: {path: %q}},
		service: {pipelines: {logs: %[3]s, traces: %[3]s, metrics: %[3]s}}}`
	owner := regexp.MustCompile(`"k8s.pod.name","value":{"stringValue":"cart"|customer\\":\\"cart`)
	ownTime := regexp.MustCompile(`"(?:time|startTime)UnixNano":"(\d+)"`)
	return func(t *testing.T) (string, pairQuery) {
		program := sinktest.Program(t, "otlp-collector", "make receivers-servers")
		address, out := testaddr.Reserve(t), filepath.Join(t.TempDir(), "out")
		file := sinktest.File(t, fmt.Sprintf(config, address, out, "{receivers: [otlp], exporters: [file]}"))
		server := sinktest.Process{
			Command: func() *exec.Cmd { return exec.Command(program, "--config", file) },
			Ready:   func() bool { return sinktest.Listens(address) }, Log: out + ".log",
		}
		server.Start(t)
		return settings + "\nurl = 'http://" + address + "'", func(bool) (answer string) {
			for resource := range strings.SplitSeq(pairRead(out), `"resource":`) {
				at := ownTime.FindStringSubmatch(resource)
				if at == nil || !owner.MatchString(resource) {
					continue
				}
				nanoseconds, _ := strconv.ParseInt(at[1], 10, 64)
				if inPairRange(time.Unix(0, nanoseconds)) {
					answer += resource + "\n"
				}
			}
			return answer
		}
	}
}

func pairPreset(preset, to string) string {
	return fmt.Sprintf("preset = %q\nurl = 'http://%s'\n", preset, to)
}

// pairOpenSearch has a data stream, which refuses a document without a time.
func pairOpenSearch(t *testing.T) (string, pairQuery) {
	at := receivertest.OpenSearch(t).Address
	pairCall(t, "PUT", at+"/_index_template/events", `{"index_patterns":["events-*"],"data_stream":{}}`)
	pairCall(t, "PUT", at+"/_data_stream/events-shop", "")
	pairCall(t, "PUT", at+"/_data_stream/events-unknown", "")
	query := pairRange(`(customer:cart OR weir.pod:cart) AND @timestamp:["%s" TO "%s"]`, time.RFC3339)
	return pairPreset("elasticsearch", at) + pairTime + "index = 'events-{namespace}'", func(bool) string {
		pairCall(t, "POST", at+"/events-*/_refresh", "")
		return pairCall(t, "GET", at+"/events-shop,events-unknown/_search?size=100&q="+url.QueryEscape(query), "")
	}
}

// pairLogStore asks VictoriaLogs, which also stands in for the other log stores.
func pairLogStore(preset, path, settings, filter string) func(*testing.T) (string, pairQuery) {
	return func(t *testing.T) (string, pairQuery) {
		at := receivertest.VictoriaLogs(t).Address
		query := pairRange("_time:[%s, %s] ", time.RFC3339) + "(" + filter + ")"
		if preset == "victorialogs" {
			query += " | fields _msg"
		}
		return pairPreset(preset, at+path) + pairTime + settings, func(bool) string {
			pairCall(t, "GET", at+"/internal/force_flush", "")
			return pairCall(t, "GET", at+"/select/logsql/query?query="+url.QueryEscape(query), "")
		}
	}
}

func pairInfluxDB(t *testing.T) (string, pairQuery) {
	at := receivertest.InfluxDB(t).Address
	query := pairRange("SELECT * FROM events WHERE customer = 'cart' AND time > '%s' AND time < '%s'", time.RFC3339)
	return pairPreset("influxdb", at+"?db=records"), func(bool) string {
		return pairCall(t, "GET", at+"/query?db=records&q="+url.QueryEscape(query), "")
	}
}

func pairClickHousePreset(t *testing.T) (string, pairQuery) {
	at := receivertest.ClickHouse(t).Address
	pairCall(t, "POST", at, "CREATE TABLE events (id String, message String, name String) ENGINE = ReplacingMergeTree ORDER BY id")
	const insert = "/?input_format_skip_unknown_fields=1&query=INSERT+INTO+events+FORMAT+JSONEachRow"
	return pairPreset("clickhouse", at+insert) + "id_field = 'id'", func(bool) string {
		return pairCall(t, "POST", at, "SELECT * FROM events FINAL")
	}
}

func pairClickHouse(t *testing.T) (string, pairQuery) {
	server := clickhousetest.Start(t, "")
	server.Exec("CREATE TABLE weir_records (record_id String, payload String) ENGINE = ReplacingMergeTree ORDER BY record_id")
	return pairLogin(server.URL("weir"), clickhousetest.PasswordFile(t)), func(bool) string { return pairLines(server.Stored()) }
}

func pairS3(t *testing.T) (string, pairQuery) {
	server := s3test.Start(t)
	server.MakeBucket("events")
	settings := fmt.Sprintf("bucket = 'events'\nprefix = '{host}/'\npath_style = true\nendpoint = %q\nregion = %q\n"+
		"access_key = %q\nsecret_key_file = %q", server.URL(), s3test.Region, s3test.AccessKey, s3test.SecretFile(t))
	return settings, func(bool) (answer string) {
		for _, o := range server.Objects("events") {
			answer += pairLines(s3test.Records(t, o))
		}
		return answer
	}
}

func pairLines[T any](rows []T) (text string) {
	for _, row := range rows {
		text += fmt.Sprintf("%+v\n", row)
	}
	return text
}

func pairRead(path string) string {
	text, _ := os.ReadFile(path) // it may not exist yet
	return string(text)
}

func pairFile(t *testing.T) (string, pairQuery) {
	path := filepath.Join(t.TempDir(), "out")
	return fmt.Sprintf("path = %q", path), func(bool) string { return pairRead(path) }
}

func pairEndpoint(format string) func(*testing.T) (string, pairQuery) {
	return func(t *testing.T) (string, pairQuery) {
		var bodies launch.Buffer
		server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			body, _ := io.ReadAll(r.Body)
			bodies.Write(append(body, '\n'))
		}))
		t.Cleanup(server.Close)
		return fmt.Sprintf("format = %q\nurl = %q", format, server.URL), func(bool) string { return bodies.String() }
	}
}

func pairHub(t *testing.T) (string, pairQuery) {
	address, dir := testaddr.Reserve(t), t.TempDir()
	hub := startPairWeir(t, dir, "[source.weida]\nanybody = true\nlisten = ['"+address+"']")
	return "url = '" + pairHubURL(hub, address) + "'", func(bool) string {
		hub.AwaitStatus("the hub's deliveries", launch.Status.Settled)
		return pairRead(dir + "/data/delivered.jsonl")
	}
}
