package pasted

import "time"

// scheme is what the start of an address says.
type scheme struct {
	sink string
	name string // in weir's spelling
	tls  tlsLevel
	// needsLogin is set for Kafka's SASL listeners, and overHTTP for the HTTP clients of ClickHouse.
	needsLogin, overHTTP bool
	isJDBC               bool
}

// schemes omits the prefixes jdbc: and r2dbc:, and suffixes like +psycopg2 and +ssl; see schemeOf.
var schemes = map[string]scheme{
	"http":           {sink: "http"},
	"https":          {sink: "http"},
	"postgres":       {sink: "postgres"},
	"postgresql":     {sink: "postgres"},
	"postgis":        {sink: "postgres", name: "postgres"},
	"pgsql":          {sink: "postgres", name: "postgres"},
	"mysql":          {sink: "mysql"},
	"mariadb":        {sink: "mysql"},
	"mysql2":         {sink: "mysql", name: "mysql"},
	"trilogy":        {sink: "mysql", name: "mysql"},
	"clickhouse":     {sink: "clickhouse"},
	"ch":             {sink: "clickhouse"},
	"clickhouses":    {sink: "clickhouse", tls: tlsOn},
	"clickhousedb":   {sink: "clickhouse", overHTTP: true},
	"kafka":          {sink: "kafka"},
	"plaintext":      {sink: "kafka"},
	"ssl":            {sink: "kafka", tls: tlsOn},
	"sasl_plaintext": {sink: "kafka", needsLogin: true},
	"sasl_ssl":       {sink: "kafka", tls: tlsOn, needsLogin: true},
	"nats":           {sink: "nats"},
	"tls":            {sink: "nats", tls: tlsOn},
	"s3":             {sink: "s3"},
	"s3a":            {sink: "s3"},
	"s3n":            {sink: "s3"},
	"grpc":           {sink: "otlp"},
	"grpcs":          {sink: "otlp", tls: tlsOn},
	"weida":          {sink: "weida"},
	"web":            {sink: "weida"},
	"file":           {sink: "file"},
}

// presets are those of the HTTP sink. The name otlp selects the OTLP sink, which takes any record.
var presets = []string{"clickhouse", "datadog", "elasticsearch", "influxdb", "loki", "splunk", "victorialogs"}

// dialect describes the addresses of one type of sink.
type dialect struct {
	form string // what a refusal suggests
	// options is nil if finish reads the text itself. The first rule with an option's name applies, or else other.
	options []rule
	other   action
	finish  func(*translation) error
}

// rule gives the action for some options. Their names are in lower case, and separated by spaces.
type rule struct {
	names string
	do    action
}

var dialects = map[string]dialect{
	"postgres": {
		form: "postgres://USER:PASSWORD@HOST:5432/DATABASE?sslmode=verify-full&sslrootcert=CA.pem",
		options: append([]rule{
			{"host port dbname database options application_name target_session_attrs service servicefile passfile", keep},
			{"sslsni sslcertmode ssl_renegotiation_limit", keep},
			{"applicationname", rename("application_name")},
			{"fallback_application_name", fallbackName},
			{"channel_binding channelbinding", renameLower("channel_binding")},
			{"sslnegotiation", renameLower("sslnegotiation")},
			{"require_auth requireauth", requireAuth},
			{"unix_sock socket", socketFile},
			{"targetservertype targetsessionattributes", targetServer},
			{"schema", schema},
			{"currentschema searchpath schema_search_path schema_order", searchPath},
			{"connect_timeout connecttimeout logintimeout", timeout("connect_timeout", time.Second)},
			{"timeout", plainTimeout},
			{"socket_timeout sockettimeout command_timeout commandtimeout", timeout("timeout", time.Second)},
			{"gssencmode gssencryptionmode", dropIf("disable", "allow", "prefer")},
			{"integratedsecurity checkcertificaterevocation", dropIf("false")},
			{"hostaddr requirepeer", refuse},
			{"keepalives keepalives_idle keepalives_interval keepalives_count load_balance_hosts gsslib", drop},
			{"sslcompression pgbouncer connection_limit pool_timeout statement_cache_size supa workaround", drop},
			{"pool pooling pool_size pool_mode pool_max_conns pool_min_conns pool_max_conn_lifetime", drop},
			{"pool_max_conn_idle_time pool_health_check_period max_idle_connection_lifetime conn_max_age", drop},
			{"encoding charset reconnect prepared_statements prepared_statement_cache_size binary_parameters", drop},
			{"uselibpqcompat query_timeout max max_lifetime idle_timeout prepare max_connection_lifetime", drop},
			{"checkout_timeout reaping_frequency advisory_locks statement_limit min_messages conn_health_checks", drop},
			{"gssdelegation pool_min_idle_conns pool_max_conn_lifetime_jitter disable_prepared_binary_result", drop},
			{"insert_returning replica migrations_paths schema_cache_path use_metadata_table collation", drop},
			{"min max_pipeline scheduler queue_timeout cancel_timeout keep_alive backoff fetch_types infer debug", drop},
		}, common...),
		other: serverParameter, finish: (*translation).postgres,
	},
	"mysql": {
		form: "mysql://USER:PASSWORD@HOST:3306/DATABASE?ssl-mode=VERIFY_IDENTITY&ssl-ca=CA.pem",
		options: append([]rule{
			{"socket unix_socket unixsocket socketpath localsocket", rename("socket")},
			{"database", path},
			{"db", pathIfMissing},
			{"passwd", password},
			{"ssl_disabled", tlsDisabled},
			{"sslverify", tlsIfTrue(tlsVerifyFull)},
			{"connect_timeout connection_timeout connectiontimeout", timeout("connect_timeout", time.Second)},
			{"timeout", plainTimeout},
			{"connecttimeout", mysqlConnectTimeout},
			{"connect-timeout", timeout("connect_timeout", time.Millisecond)},
			{"socket_timeout read_timeout readtimeout", timeout("timeout", time.Second)},
			{"commandtimeout defaultcommandtimeout", timeout("timeout", time.Second)},
			{"sockettimeout", timeout("timeout", time.Millisecond)},
		}, common...),
		other: dropUnlessVital, finish: (*translation).mysql,
	},
	"clickhouse": {
		form: "clickhouse://USER:PASSWORD@HOST:9440/DATABASE?secure=true",
		options: append([]rule{
			{"database", path},
			{"dial_timeout connect_timeout", timeout("connect_timeout", time.Second)},
			{"read_timeout send_receive_timeout", timeout("timeout", time.Second)},
		}, common...),
		other: dropUnlessVital, finish: (*translation).clickHouse,
	},
	"kafka": {
		form: "kafka://HOST:9092/TOPIC, or kafka+ssl://USER:PASSWORD@HOST:9093/TOPIC?sasl.mechanism=PLAIN",
		options: append([]rule{
			{"topic topic_name", path},
			{"security.protocol security_protocol", securityProtocol},
			{"sasl.mechanism sasl.mechanisms sasl_mechanism", mechanism},
			{"socket.connection.setup.timeout.ms", timeout("connect_timeout", time.Millisecond)},
			{"request.timeout.ms", timeout("ack_timeout", time.Millisecond)},
		}, common...),
		other: dropUnlessVital, finish: (*translation).kafka,
	},
	"nats": {
		form:    "nats://USER:PASSWORD@HOST:4222/SUBJECT, or tls:// for TLS",
		options: append([]rule{{"subject", path}, {"connect_timeout", timeout("connect_timeout", time.Second)}}, common...),
		other:   dropUnlessVital, finish: (*translation).nats,
	},
	"s3": {
		form: s3Form,
		options: []rule{
			{"region aws_region", bucketRegion},
			{"endpoint endpoint_override aws_endpoint", endpoint},
			{"aws_access_key_id", user},
			{"aws_secret_access_key", password},
			{"s3forcepathstyle use_path_style force-path-style awssdk", drop},
		},
		other: refuse, finish: (*translation).s3,
	},
	"http":  {finish: (*translation).http},
	"otlp":  {finish: (*translation).otlp},
	"weida": {finish: (*translation).weida},
	"file":  {finish: (*translation).file},
}

// common has the options for a login and for TLS, whose names mean the same wherever they occur.
var common = []rule{
	{"user username userid uid sasl.username sasl_user", user},
	{"password pwd sasl.password sasl_password", password},
	{"sslmode ssl-mode ssl_mode ssl usessl tls tls_enabled secure sslaccept sslfactory", tlsMode},
	{"requiressl", tlsIfTrue(tlsRequire)},
	{"verifyservercertificate ssl_verify_cert ssl_verify_identity ssl_check_hostname verify", tlsIfTrue(tlsVerifyFull)},
	{"sslrootcert ssl-ca ssl_ca sslca serversslcert ca_certs ssl.ca.location", authority},
	{"rootcertificate cacertificatefile", authority},
	{"sslcert ssl-cert ssl_cert certfile ssl.certificate.location", set("cert_file")},
	{"sslkey ssl-key ssl_key keyfile ssl.key.location", set("key_file")},
	// Go's TLS client accepts no version before 1.2.
	{"ssl_min_protocol_version enabledtlsprotocols tlsversions", dropIf("tlsv1", "tlsv1.1", "tlsv1.2", "tlsv1.2,tlsv1.3")},
	{"skip_verify trustservercertificate", drop},
}

// tlsLevel orders what an address can ask for. If it asks several times, the highest level applies.
type tlsLevel int

const (
	tlsUnset tlsLevel = iota
	tlsOff
	tlsAllow
	tlsPrefer
	tlsOn // like tlsVerifyFull, unless another option says how much to verify
	tlsRequire
	tlsVerifyCA
	tlsVerifyFull
)

// tlsLevels has the values of tlsMode, in lower case and without spaces, _ and -.
var tlsLevels = map[string]tlsLevel{
	"disable": tlsOff, "disabled": tlsOff, "false": tlsOff, "0": tlsOff, "off": tlsOff, "none": tlsOff,
	"no": tlsOff, "yes": tlsOn,
	"allow": tlsAllow, "prefer": tlsPrefer, "preferred": tlsPrefer,
	"": tlsOn, "true": tlsOn, "1": tlsOn, "on": tlsOn, "org.postgresql.ssl.defaultjavasslfactory": tlsOn,
	"require": tlsRequire, "required": tlsRequire, "noverify": tlsRequire, "skipverify": tlsRequire, "trust": tlsRequire,
	"acceptinvalidcerts": tlsRequire, `{"rejectunauthorized":false}`: tlsRequire,
	"org.postgresql.ssl.nonvalidatingfactory": tlsRequire,

	"verifyca": tlsVerifyCA, "verifyfull": tlsVerifyFull, "verifyidentity": tlsVerifyFull, "strict": tlsVerifyFull,
	`{"rejectunauthorized":true}`: tlsVerifyFull,
}
