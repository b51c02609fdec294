//go:build servers

package destinations

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/weir-agent/weir/internal/test/clickhousetest"
	"github.com/weir-agent/weir/internal/test/kafkatest"
	"github.com/weir-agent/weir/internal/test/mysqltest"
	"github.com/weir-agent/weir/internal/test/natstest"
	"github.com/weir-agent/weir/internal/test/pgtest"
	"github.com/weir-agent/weir/internal/test/receivertest"
	"github.com/weir-agent/weir/internal/test/s3test"
	"github.com/weir-agent/weir/internal/test/testaddr"
	"github.com/weir-agent/weir/sinks/sinktest"
)

// pastedServer is a real server for some pastedForms.
type pastedServer struct {
	values map[string]string // of their variables
	stored func() string
}

// certificates has the paths of a server's PEM files.
type certificates struct{ ca, cert, key string }

var pastedServers = map[string]func(*testing.T, certificates) pastedServer{
	"postgres": pastedPostgres, "mysql": pastedMySQL, "clickhouse": pastedClickHouse, "kafka": pastedKafka,
	"nats": pastedNATS, "s3": pastedS3, "otlp": pastedCollector, "logs": pastedLogStore,
}

func portOf(address string) string { return strings.TrimPrefix(address, "127.0.0.1:") }

func pastedPostgres(t *testing.T, c certificates) pastedServer {
	s := pgtest.Start(t, "")
	s.Write("data/postgresql.conf", fmt.Sprintf("ssl = on\nssl_cert_file = '%s'\nssl_key_file = '%s'\n",
		s.Write("server.crt", pairRead(c.cert)), s.Write("server.key", pairRead(c.key))))
	s.Kill()
	s.Restart()
	s.Exec("CREATE TABLE weir_records (record_id text PRIMARY KEY, payload jsonb)", "CREATE SCHEMA app",
		"CREATE TABLE app.weir_records (LIKE weir_records INCLUDING ALL)",
		"CREATE ROLE odd LOGIN SUPERUSER PASSWORD '12/"+pgtest.Password+"#%@'")
	conn := s.Connect()
	values := map[string]string{"AT": s.Address, "PORT": portOf(s.Address), "PW": pgtest.Password}
	return pastedServer{values, func() (all string) {
		const query = "SELECT string_agg(payload::text, '') FROM (TABLE weir_records UNION TABLE app.weir_records) AS r"
		if err := conn.QueryRow(t.Context(), query).Scan(&all); err != nil {
			t.Error(err)
		}
		return all
	}}
}

func pastedMySQL(t *testing.T, c certificates) pastedServer {
	s := mysqltest.Start(t, "--ssl-cert="+c.cert, "--ssl-key="+c.key)
	s.Exec("CREATE TABLE weir_records (record_id varchar(71) PRIMARY KEY, payload json)")
	values := map[string]string{"AT": s.Address, "PW": mysqltest.Password}
	return pastedServer{values, func() string { return pairLines(s.Stored()) }}
}

func pastedClickHouse(t *testing.T, c certificates) pastedServer {
	secure := testaddr.Reserve(t)
	s := clickhousetest.Start(t, fmt.Sprintf("<tcp_port_secure>%s</tcp_port_secure><openSSL><server><certificateFile>%s"+
		"</certificateFile><privateKeyFile>%s</privateKeyFile><verificationMode>none</verificationMode></server></openSSL>",
		portOf(secure), c.cert, c.key))
	s.Exec("CREATE TABLE weir_records (record_id String, payload String) ENGINE = ReplacingMergeTree ORDER BY record_id")
	values := map[string]string{"AT": s.Address, "TLS": secure, "PW": clickhousetest.Password}
	return pastedServer{values, func() string { return pairLines(s.Stored()) }}
}

func pastedKafka(t *testing.T, c certificates) pastedServer {
	s := kafkatest.Start(t, kafkatest.Config{CA: c.ca, Cert: c.cert, Key: c.key})
	s.AddTopic("events", 1)
	values := map[string]string{
		"AT": s.Address, "TLS": s.Secure, "LOGIN": s.Login, "BOTH": s.SecureLogin, "PW": kafkatest.Password,
	}
	return pastedServer{values, func() string { return pairLines(s.Stored("events")) }}
}

func pastedNATS(t *testing.T, c certificates) pastedServer {
	s := natstest.Start(t, fmt.Sprintf("authorization {user: weir, password: s3cret}\ntls {cert_file: %q, key_file: %q}",
		c.cert, c.key))
	js := natstest.Connect(t, s.URL(), nats.UserInfo("weir", "s3cret"), nats.RootCAs(c.ca))
	natstest.AddStream(t, js, jetstream.StreamConfig{Name: "S", Subjects: []string{"events"}})
	values := map[string]string{"AT": s.Address, "PW": "s3cret"}
	return pastedServer{values, func() string { return pairLines(natstest.Stored(t, js, "S")) }}
}

func pastedS3(t *testing.T, _ certificates) pastedServer {
	s := s3test.Start(t)
	s.MakeBucket("archive")
	values := map[string]string{"AT": s.Address, "KEY": s3test.AccessKey, "PW": s3test.SecretKey, "REGION": s3test.Region}
	return pastedServer{values, func() (all string) {
		for _, o := range s.Objects("archive") {
			all += pairLines(s3test.Records(t, o))
		}
		return all
	}}
}

func pastedCollector(t *testing.T, _ certificates) pastedServer {
	const config = `{receivers: {otlp: {protocols: {http: {endpoint: %q}}}}, exporters: {file: {path: %q}},
		service: {pipelines: {logs: {receivers: [otlp], exporters: [file]}}}}`
	program := sinktest.Program(t, "otlp-collector", "make receivers-servers")
	address, out := testaddr.Reserve(t), filepath.Join(t.TempDir(), "out")
	file := sinktest.File(t, fmt.Sprintf(config, address, out))
	server := sinktest.Process{
		Command: func() *exec.Cmd { return exec.Command(program, "--config", file) },
		Ready:   func() bool { return sinktest.Listens(address) }, Log: out + ".log", StopSignal: syscall.SIGTERM,
	}
	server.Start(t)
	return pastedServer{map[string]string{"AT": address}, func() string {
		server.Stop() // flushes its buffer
		defer server.Restart()
		return pairRead(out)
	}}
}

// pastedLogStore runs VictoriaLogs, which also speaks the protocols of the other log stores.
func pastedLogStore(t *testing.T, _ certificates) pastedServer {
	at := receivertest.VictoriaLogs(t).Address
	return pastedServer{map[string]string{"AT": at, "PW": "s3cret"}, func() string {
		pairCall(t, "GET", at+"/internal/force_flush", "")
		return pairCall(t, "GET", at+"/select/logsql/query?query=*", "")
	}}
}
