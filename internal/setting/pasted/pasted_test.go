package pasted

import (
	"fmt"
	"strings"
	"testing"
)

// describe returns the result for "SINK|TEXT" or "TEXT" on one line.
func describe(input string) string {
	sink, text, hasSink := strings.Cut(input, "|")
	if !hasSink {
		sink, text = "", input
	}
	d, err := Translate(sink, text)
	if err != nil {
		return "refused"
	}
	line := d.Sink
	for _, s := range d.Settings {
		line += fmt.Sprintf(" %s=%v", s.Key, s.Value)
	}
	if d.Secret != "" {
		line += " " + d.SecretKey + "<" + d.Secret
	}
	return strings.ReplaceAll(line, "/{yyyy}/{mm}/{dd}/{hh}/", "")
}

func wantAll(t *testing.T, cases [][2]string) {
	t.Helper()
	for _, c := range cases {
		if got := describe(c[0]); got != c[1] {
			t.Errorf("%s\n got %s\nwant %s", c[0], got, c[1])
		}
	}
}

func TestAURLInWeirsFormIsUnchanged(t *testing.T) {
	for _, text := range []string{
		"postgres://", "postgres:///app?host=/run/postgresql", "postgres://u@a:1,[::1]:2/app?target_session_attrs=read-write",
		"postgresql://u%40srv@db/my%20app?options=-c%20a%3Db&TimeZone=UTC&row_security=off&app.token=1&sslmode=allow",
		"postgres://%2Frun%2Fpostgresql/app", "postgres://u@db:5432/a@b", "postgres://db/app?application_name=weir@edge",
		"postgres://db?application_name=weir@edge:1", "postgres://u@db:5432/a@b.c", "postgres://?host=@pg&dbname=app",
		"mariadb://u@/app?socket=/run/mysqld.sock", "clickhouse://u@db:9440/app", "clickhouse://db:8123",
		"HTTP://api:8080/users/a@b.example?x={?.a}", "https://key@api/{.order}", "http://api/v1/logs",
		"https://logs.s3.eu-west-1.amazonaws.com/a", "weida+unix:///run/a.sock", "weida://sha256:ab@a:1/q,weida://sha256:cd@b:1/q",
	} {
		if _, got, _ := strings.Cut(describe(text), " url="); got != text {
			t.Errorf("%s became %s", text, describe(text))
		}
	}
}

func TestTLSIsNeverWeakened(t *testing.T) {
	const verified = "postgres url=postgres://db/a?sslmode=verify-full"
	wantAll(t, [][2]string{
		{"postgres://db/a?ssl=true", verified},
		{"postgres://db/a?ssl", verified},
		{"postgres+ssl://db/a", verified},
		{"postgres://db/a?sslrootcert=system&sslmode=require", verified},
		{"postgres://db/a?sslmode=require&sslaccept=strict", verified},
		{"postgres://db/a?ssl=true&sslmode=disable", verified},
		{"postgres|Host=db;Database=a;SSL Mode=VerifyFull", verified},
		{"postgres://db/a?ssl=true&sslmode=verify-ca", "postgres url=postgres://db/a?sslmode=verify-ca"},
		{"jdbc:postgresql://db/a?channelBinding=require", "postgres url=postgresql://db/a?channel_binding=require"},
		{"postgres://db/a?sslmode=requir", "refused"},
		{"postgres://db/a?sslcrl=list.pem", "refused"},
		{"postgres://db/a?gssencmode=require", "refused"},
		{"postgres://db/a?ssl_min_protocol_version=TLSv1.3", "refused"},
		{"postgres://db/a?pgbouncer=true?sslmode=require", "refused"},
		{"mysql://db/a?ssl-mode=REQUIRED", "mysql url=mysql://db/a tls=verify"},
		{"mysql://db/a?requireSSL=false", "mysql url=mysql://db/a"},
		{"mysql://db/a?charset=utf8;useSSL=true", "refused"},
		{"mysql://db/a?tls=custom", "refused"},
		{"jdbc:mysql://db/a?trustCertificateKeyStoreUrl=file:a.jks", "refused"},
		{"clickhouse://db?secure&skip_verify=true", "clickhouse url=clickhouse://db tls=true"},
		{"PLAINTEXT://a:1,SSL://b:2", "kafka brokers=a:1,b:2 topic=events tls=true"},
		{"kafka://a?security.protocol=SSL", "kafka brokers=a:9092 topic=events tls=true"},
		{"nats://a:1,tls://b:2", "nats url=tls://a:1,tls://b:2 subject=events"},
		{"grpcs://a:443", "otlp url=https://a:443 protocol=grpc"},
		{"grpc://a:443", "refused"},
	})
}

func TestOptionsKeepTheirUnitsAndEncodings(t *testing.T) {
	wantAll(t, [][2]string{
		{"jdbc:postgresql://db/a?connectTimeout=5&socketTimeout=0", "postgres url=postgresql://db/a connect_timeout=5s"},
		{"jdbc:mysql://db/a?connectTimeout=5000&socketTimeout=500", "mysql url=mysql://db/a connect_timeout=5s timeout=500ms"},
		{"u:a%41@tcp(db)/a?timeout=2s", "mysql url=mysql://u@db/a connect_timeout=2s password_file<a%41"},
		{"jdbc:postgresql://db/a?user=u@srv&password=a+b%2B", "postgres url=postgresql://u%40srv@db/a password_file<a b+"},
		{"postgres://db/a?password=a+b", "postgres url=postgres://db/a password_file<a+b"},
		{`host=a,::1 port=1 dbname=a password='it\'s me'`, "postgres url=postgres://a:1,[::1]:1/a password_file<it's me"},
		{"nats://secret@a/s.{.b}", "nats url=nats://a subject=s.{.b} token_file<secret"},
		{"influxdb|http://a/write?db=d&u=me&p=x", "http url=http://a/write?db=d preset=influxdb username=me password_file<x"},
	})
}

func TestALoginThatWouldPassAsAPathIsRefused(t *testing.T) {
	for _, input := range []string{
		"postgres:///u:ZQ@db/a", "mysql:///u:Z/Q@db", "https:///u:ZQ@api", "elasticsearch|https://u:12/ZQ@es:9200",
	} {
		wantAll(t, [][2]string{{input, "refused"}})
	}
}

func TestAWholeLineOfAFileIsUnderstood(t *testing.T) {
	wantAll(t, [][2]string{
		{`DATABASE_URL="postgres://u:a #b@db/a" # production`, "postgres url=postgres://u@db/a password_file<a #b"},
		{"spring.datasource.url=jdbc:mysql://db/a", "mysql url=mysql://db/a"},
	})
}

func TestASchemaHasTheCaseThatItsDriverGivesIt(t *testing.T) {
	for option, want := range map[string]string{
		"currentSchema=App,public": "app", "currentSchema=%22App%22": "App", "schema=App": "App",
	} {
		if d, err := Translate("", "postgres://db/a?"+option); d.Schema != want {
			t.Errorf("%s: got %q, %v, want %q", option, d.Schema, err, want)
		}
	}
}

func TestABucketsOwnHostNameIsUnderstood(t *testing.T) {
	r2 := strings.Repeat("0a", 16) + ".r2.cloudflarestorage.com"
	for server, region := range map[string]string{
		"s3.eu-west-1.amazonaws.com": "eu-west-1", "s3-us-west-2.amazonaws.com": "us-west-2", "s3.amazonaws.com": "",
		"s3-fips.dualstack.us-gov-west-1.amazonaws.com": "us-gov-west-1", "s3.cn-north-1.amazonaws.com.cn": "cn-north-1",
		"s3.us-west-004.backblazeb2.com": "us-west-004", "fra1.digitaloceanspaces.com": "", "storage.googleapis.com": "", r2: "",
	} {
		if region != "" {
			region = " region=" + region
		}
		endpoint := "s3 endpoint=https://" + server
		wantAll(t, [][2]string{
			{"s3|https://my.logs." + server + "/events/", endpoint + " bucket=my.logs" + region + " prefix=events"},
			{"s3|https://" + server + "/logs", endpoint + " path_style=true bucket=logs" + region},
		})
		if d, _ := Translate("", "https://logs."+server); d.Resembles != "s3" {
			t.Errorf("%s resembles %q", server, d.Resembles)
		}
	}
}

// A password that begins with a letter cannot pass as a port.
func FuzzNoPasswordIsShown(f *testing.F) {
	for _, middle := range []string{"", "/", "#", "?a=", "@a/", ",a://", ";password=", "%"} {
		f.Add(middle)
	}
	f.Fuzz(func(t *testing.T, middle string) {
		for _, scheme := range []string{"postgres", "jdbc:mysql", "clickhouse", "kafka", "nats", "s3"} {
			d, err := Translate("", scheme+"://u:ZQ"+middle+"ZQ@db:1/a")
			d.Secret = ""
			if shown := fmt.Sprint(d, err); strings.Contains(shown, "ZQ") {
				t.Error(shown)
			}
		}
		for sink := range dialects {
			_, _ = Translate(sink, middle) // must not panic
		}
	})
}

func TestEachDriversOptionsMeanWhatItsManualSays(t *testing.T) {
	const pg, my = "postgres url=postgres://db/a", "mysql url=mysql://db/a"
	wantAll(t, [][2]string{
		// Rails
		{"postgres://db/a?pool=5&timeout=5000", pg},
		{"postgres://db/a?timeout=5000&checkout_timeout=5&reaping_frequency=10", pg},
		{"mysql2://db/a?pool=5&timeout=100", my},
		{"postgres://db/a?insert_returning=true&replica=false&migrations_paths=db&use_metadata_table=false", pg},
		{"postgres://db/a?schema_order=App,public", pg},
		{"mysql2://db/a?sslverify=true&read_timeout=20", my + " timeout=20s tls=verify"},
		// Python
		{"mysql+mysqlconnector://db/a?connection_timeout=20&ssl_disabled=False", my + " connect_timeout=20s"},
		{"mysql+pymysql://db?db=a&ssl_disabled=true", my + " tls=off"},
		{"mysql://db/a?db=other", my},
		{"mysql+pymysql://u@db/a?passwd=p", "mysql url=mysql://u@db/a password_file<p"},
		{"postgres://db/a?timeout=20", pg + " connect_timeout=20s"},
		{"clickhouse://db?connect_timeout=2.5&secure=yes", "clickhouse url=clickhouse://db connect_timeout=2.5s tls=true"},
		{"postgresql+pg8000://u@/a?unix_sock=/sql/p:r:i/.s.PGSQL.5433", "postgres url=postgresql://u@/a?host=/sql/p:r:i&port=5433"},
		{"postgres://u@/a?unix_sock=%2Fa%26b%2F.s.PGSQL.1", "postgres url=postgres://u@/a?host=/a%26b&port=1"},
		{"postgres://u@/a?unix_sock=/a/.s.PGSQL.x", "refused"},
		// .NET
		{"postgres|Host=db;Database=a;Channel Binding=Require", pg + "?channel_binding=require"},
		{"postgres|Host=db;Database=a;SSL Negotiation=Direct", pg + "?sslnegotiation=direct"},
		{"postgres|Host=db;Database=a;Timeout=1000;Command Timeout=20", pg + " connect_timeout=16m40s timeout=20s"},
		{"postgres|Host=db;Database=a;Keepalive=30;Enlist=false;maximum pool size=5;Timezone=UTC", pg + "?Timezone=UTC"},
		{"postgres|Host=db;Database=a;Target Session Attributes=Primary", pg + "?target_session_attrs=read-write"},
		{"postgres|Host=a:1,b;Port=2;Database=a", "postgres url=postgres://a:1,b:2/a"},
		{"postgres|Host=db;Database=a;GSS Encryption Mode=Require", "refused"},
		{"postgres|Host=db;Database=a;Require Auth=ScramSHA256", "refused"},
		{"mysql|Server=db;Database=a;Connect Timeout=30", my + " connect_timeout=30s"},
		{"mysql|Data Source=db;Initial Catalog=a;Default Command Timeout=20", my + " timeout=20s"},
		{"mysql|Server=/run/my.sock;Database=a", "mysql url=mysql:///a?socket=%2Frun%2Fmy.sock"},
		// Java
		{"jdbc:postgresql://db/a?requireAuth=scram-sha-256", "postgres url=postgresql://db/a?require_auth=scram-sha-256"},
		{"r2dbc:mysql://db/a?connectTimeout=PT3S", my + " connect_timeout=3s"},
		{"r2dbcs:mysql://db/a", my + " tls=verify"},
		{"r2dbc:mysql://unix/a?unixSocket=%2Frun%2Fmy.sock", "mysql url=mysql://unix/a?socket=%2Frun%2Fmy.sock"},
		{"r2dbc:postgresql://db/a?socket=%2Frun%2Fpg%2F.s.PGSQL.5432", "postgres url=postgresql://db/a?host=/run/pg&port=5432"},
		// Node, Go and libpq
		{"postgres://db/a?keep_alive=60&min=1&max_pipeline=9&queue_timeout=1&cancel_timeout=5&fetch_types=false", pg},
		{"postgres://db/a?uselibpqcompat=true&sslmode=require", pg + "?sslmode=require"},
		{"postgres://db/a?query_timeout=5000&x-migrations-table=m&pool_min_idle_conns=1", pg},
		{"postgres://db/a?application_name=x&fallback_application_name=y", pg + "?application_name=x"},
	})
}

func TestServersWithDifferentLoginsAreRefused(t *testing.T) {
	wantAll(t, [][2]string{
		{"nats://u:p@a,nats://token@b", "refused"},
		{"kafka|a:9092,u:p@b:9092", "refused"},
		{"nats://u:p@a,nats://u:p@b,nats://c", "nats url=nats://a,nats://b,nats://c subject=events username=u password_file<p"},
	})
}
