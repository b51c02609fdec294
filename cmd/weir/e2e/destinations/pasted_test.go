//go:build servers

package destinations

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
	"github.com/weir-agent/weir/internal/test/receivertest"
	"github.com/weir-agent/weir/sinks/sinktest"
)

// pastedForm is an address as a provider or a driver writes it. $AT is the server, $TLS its TLS port, $PW the password,
// and $CA the file of its authority.
type pastedForm struct {
	sink, url string
	instead   string // what the refusal suggests; "" if the form delivers
}

var pastedForms = map[string][]pastedForm{
	"postgres": {
		{url: "postgres://weir:$PW@$AT/weir"},
		{url: "postgres://odd:12%2F$PW%23%25%40@$AT/weir"},
		{url: "postgres://odd:12/$PW#%@@$AT/weir"},
		{url: "psql 'postgresql://weir:$PW@$AT/weir?sslmode=require&channel_binding=require'"},
		{url: `DATABASE_URL="postgresql://weir:$PW@$AT/weir?schema=app&pgbouncer=true&connection_limit=1"`},
		{url: "postgres://weir:$PW@$AT/weir?sslmode=require&supa=base-pooler.x"},
		{url: "postgresql://weir:$PW@$AT/weir?sslmode=require&sslaccept=strict&sslcert=$CA"},
		{url: "postgresql://weir:$PW@$AT/weir?sslmode=verify-full&sslrootcert=system"},
		{url: "postgresql://weir:$PW@$AT/weir?sslmode=verify-ca&sslrootcert=$CA&connect_timeout=30"},
		{url: "postgresql://weir:$PW@$AT/weir?keepalives=1&keepalives_idle=30&gssencmode=disable&tcp_user_timeout=9000"},
		{url: "postgresql+psycopg2://weir:$PW@$AT/weir?options=-csearch_path%3Dapp"},
		{url: "postgresql+asyncpg://weir:$PW@$AT/weir?ssl=require&prepared_statement_cache_size=0"},
		{url: "postgis://weir:$PW@$AT/weir?pool=5&encoding=unicode"},
		{url: "postgresql://weir:$PW@$AT/weir?serverVersion=16&charset=utf8"},
		{url: "jdbc:postgresql://$AT/weir?user=weir&password=$PW&ssl=true&currentSchema=app&prepareThreshold=0"},
		{url: "jdbc:postgresql://$AT,$AT/weir?user=weir&password=$PW&targetServerType=primary&ApplicationName=my+app"},
		{url: "host=127.0.0.1 port=$PORT dbname=weir user=weir password=$PW sslmode=require"},
		{sink: "postgres", url: "Server=127.0.0.1;Database=weir;Port=$PORT;User Id=weir;Password=$PW;Ssl Mode=Require;"},
		{url: "postgres://weir:$PW@$AT/weir?gssencmode=require", instead: "postgres://USER:PASSWORD@HOST"},
	},
	"mysql": {
		{url: "mysql://weir:$PW@$AT/weir?reconnect=true"},
		{url: "mysql://weir:$PW@$AT/weir?ssl-mode=REQUIRED"},
		{url: "mysql://weir:$PW@$AT/weir?sslaccept=strict"},
		{url: `mysql://weir:$PW@$AT/weir?ssl={"rejectUnauthorized":true}`},
		{url: "mysql+pymysql://weir:$PW@$AT/weir?charset=utf8mb4&ssl_ca=$CA&ssl_verify_identity=true"},
		{url: "mysql2://weir:$PW@$AT/weir?pool=5"},
		{url: "jdbc:mysql://$AT/weir?user=weir&password=$PW&useSSL=false&allowPublicKeyRetrieval=true&serverTimezone=UTC"},
		{url: "jdbc:mariadb://$AT/weir?user=weir&password=$PW&sslMode=verify-full&connectTimeout=30000"},
		{url: "weir:$PW@tcp($AT)/weir?tls=true&parseTime=true"},
		{url: "jdbc:mysql://$AT/weir?trustCertificateKeyStorePassword=$PW", instead: "mysql://USER:PASSWORD@HOST"},
	},
	"clickhouse": {
		{url: "clickhouse://weir:$PW@$AT/default?dial_timeout=30s&compress=lz4"},
		{url: "clickhouse://$TLS?username=weir&password=$PW&database=default&secure=true"},
		{url: "clickhouse+native://weir:$PW@$AT/default"},
		{url: "clickhouses://weir:$PW@$TLS/default?ca_certs=$CA"},
		{
			url:     "jdbc:ch:https://$AT/default?user=weir&password=$PW",
			instead: "clickhouse://weir:PASSWORD@127.0.0.1:9440/default?secure=true",
		},
	},
	"kafka": {
		{url: "PLAINTEXT://$AT"},
		{url: "kafka+ssl://$TLS,kafka+ssl://$TLS"},
		{url: "kafka://writer:$PW@$LOGIN/events"},
		{url: "SASL_SSL://writer:$PW@$BOTH"},
		{url: "kafka://writer:$PW@$BOTH/events?security.protocol=SASL_SSL&sasl.mechanism=SCRAM-SHA-256&acks=1"},
		{url: "SASL_SSL://$BOTH", instead: "kafka+ssl://USER:PASSWORD@$BOTH/events"},
	},
	"nats": {
		{url: "nats://weir:$PW@$AT"},
		{url: "tls://weir:$PW@$AT,tls://weir:$PW@$AT/events"},
	},
	"s3": {
		{sink: "s3", url: "http://$KEY:$PW@$AT/archive/a?region=$REGION"},
		{url: "s3a://$KEY:$PW@archive/b?endpoint=http://$AT&region=$REGION&s3ForcePathStyle=true"},
	},
	"otlp": {
		{sink: "otlp", url: "http://$AT/v1/logs"},
		{sink: "otlp", url: `export OTEL_EXPORTER_OTLP_ENDPOINT="http://$AT/"`},
		{url: "grpc://$AT", instead: "https://HOST:4317"},
	},
	"logs": {
		{sink: "victorialogs", url: "http://$AT/insert/jsonline"},
		{sink: "loki", url: "http://123:$PW@$AT/insert/loki/api/v1/push"},
		{sink: "elasticsearch", url: "http://$AT/insert/elasticsearch/_bulk"},
		{sink: "splunk", url: "http://$AT/services/collector/raw"},
		{sink: "datadog", url: "http://$AT/api/v2/logs"},
	},
}

func TestEachPastedURLDeliversOrIsRefusedWithAnother(t *testing.T) {
	for name, forms := range pastedForms {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var files certificates
			files.ca, files.cert, files.key = sinktest.NewAuthority(t, "ours").Files(t, "server")
			server := pastedServers[name](t, files)
			server.values["CA"] = files.ca
			for n, form := range forms {
				t.Run(fmt.Sprint(n), func(t *testing.T) { form.try(t, server, fmt.Sprintf("form-%d-arrived", n)) })
			}
		})
	}
}

// try follows the advice of config init, and edits no file.
func (f pastedForm) try(t *testing.T, server pastedServer, mark string) {
	expand := func(text string) string {
		return os.Expand(text, func(name string) string { return server.values[name] })
	}
	dir := t.TempDir()
	file := filepath.Join(dir, "weir.toml")
	run := func(args ...string) (string, error) {
		cmd := exec.CommandContext(t.Context(), weirtest.Binary(t), args...)
		cmd.Env = append(os.Environ(), "WEIR_DATA_DIR="+dir+"/data", "SSL_CERT_FILE="+server.values["CA"],
			"AWS_EC2_METADATA_DISABLED=true")
		out, err := cmd.CombinedOutput()
		if strings.Contains(string(out)+pairRead(file), "s3cret") { // the start of every password
			t.Errorf("%s: the password is in the file, or in %s", f.url, out)
		}
		return string(out), err
	}
	out, err := run("config", "init", file, "--sink", f.sink, "--sink-url", expand(f.url))
	if (err != nil) != (f.instead != "") || !strings.Contains(out, expand(f.instead)) {
		t.Fatalf("%s: %v\n%s", f.url, err, out)
	}
	if f.instead != "" {
		return
	}
	if !strings.Contains(pairRead(file), "127.0.0.1:") { // without an endpoint, the S3 sink would turn to AWS
		t.Fatalf("%s: the configuration does not name the local server", f.url)
	}
	for _, command := range [][]string{{"config", "check", "--strict"}, {"sink", "try", `{"message":"` + mark + `"}`}} {
		if out, err := run(append(command, "--config", file)...); err != nil {
			t.Fatalf("%s: %v\n%s", f.url, err, out)
		}
	}
	if stored := server.stored(); !strings.Contains(stored, mark) {
		t.Errorf("%s: the server has only %s", f.url, stored)
	}
}

func TestEventsThatTheCollectorIgnoresAreHeldUntilTheSinkIsRight(t *testing.T) {
	t.Parallel()
	collector := pastedCollector(t, certificates{})
	dir := filepath.Join(t.TempDir(), "data")
	configure := func(sink string) string {
		file := filepath.Join(t.TempDir(), "weir.toml")
		address := "http://" + collector.values["AT"] + "/v1/logs"
		if out, err := weirtest.Run(t, dir, "config", "init", file, "--sink", sink, "--sink-url", address); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return file
	}
	p := weirtest.Start(t, dir, "--config", configure(""))
	for n := range 100 {
		weirtest.PushText(t, dir, fmt.Sprintf(`{"id":"order-%d"}`, n))
	}
	p.Await("the remedy in the status", func() bool {
		out, _ := weirtest.Run(t, dir, "status") // its text decides
		return strings.Contains(out, "--sink otlp")
	})
	p.Stop()
	weirtest.Start(t, dir, "--config", configure("otlp"))
	if out, err := weirtest.Run(t, dir, "drain", "wait", "--strict", "--timeout", "2m"); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	if got := strings.Count(collector.stored(), "order-"); got != 100 {
		t.Errorf("the Collector has %d of 100 events", got)
	}
}

func TestThePlainSinkStillDeliversAnExportRequestToTheCollector(t *testing.T) {
	t.Parallel()
	collector := receivertest.Collector(t)
	file := sinktest.File(t, "sink.http.content_type = 'application/json'")
	out, err := weirtest.Run(t, t.TempDir(), "sink", "try", "--config", file, "--sink-url",
		"http://"+collector.Address+"/v1/logs", collector.Record(7))
	if err != nil || !slices.Equal(collector.Stored(), []int{7}) {
		t.Errorf("%v\n%s", err, out)
	}
}
