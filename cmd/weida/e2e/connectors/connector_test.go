//go:build cluster && servers && linux

package connectors

import (
	"crypto/tls"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/weir-agent/weir/cmd/weida/e2e/internal/weidatest"
	"github.com/weir-agent/weir/internal/test/kafkatest"
	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/natstest"
	"github.com/weir-agent/weir/internal/test/testaddr"
	"github.com/weir-agent/weir/sinks/sinktest"
)

// remote is another messaging system, which requires TLS and authentication.
type remote struct {
	server *sinktest.Process
	// The arguments after --from or --to, for a password login and for a client certificate.
	login, certificate []string

	kafka   *kafkatest.Server    // only for Kafka
	control func(args ...string) // runs rabbitmqctl; only for RabbitMQ
}

// credentials holds the certificates and password shared by all servers.
type credentials struct {
	authority               *sinktest.Authority
	ca, cert, key, password string // files
}

// All servers use kafkatest's user. The client certificate is for the same user.
const (
	login    = kafkatest.Writer
	password = kafkatest.Password
)

func newCredentials(t *testing.T) *credentials {
	s := &credentials{authority: sinktest.NewAuthority(t, "others"), password: sinktest.File(t, password+"\n")}
	s.ca, s.cert, s.key = s.authority.Files(t, login)
	return s
}

// login returns the address and flags for a password login.
func (s *credentials) login(protocol, host, name string) []string {
	address := protocol + "+tls://" + login + "@" + host + "/" + name
	return []string{address, "--password-file", s.password, "--ca-file", s.ca}
}

// certificate returns the address and flags for a client certificate login.
func (s *credentials) certificate(protocol, host, name string) []string {
	return []string{protocol + "://" + host + "/" + name, "--ca-file", s.ca, "--cert-file", s.cert, "--key-file", s.key}
}

// installServers is the command that installs the servers.
const installServers = "make sinks-servers"

func startMosquitto(t *testing.T, creds *credentials) remote {
	binary, dir := sinktest.Program(t, "mosquitto", installServers), t.TempDir()
	address, mutual := testaddr.Reserve(t), testaddr.Reserve(t)
	listener := func(address string) string {
		host, port, _ := net.SplitHostPort(address)
		return fmt.Sprintf("listener %s %s\ncafile %s\ncertfile %s\nkeyfile %s\n", port, host, creds.ca,
			creds.cert, creds.key)
	}
	config, users := filepath.Join(dir, "mosquitto.conf"), filepath.Join(dir, "users")
	passwd := sinktest.Program(t, "mosquitto_passwd", installServers)
	if out, err := exec.Command(passwd, "-b", "-c", users, login, password).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	sinktest.WriteFile(t, config, fmt.Sprintln("max_packet_size", serverLimit)+
		"allow_anonymous false\npassword_file "+users+"\npersistence true\n"+
		"persistence_location "+dir+"/\nmax_queued_messages 0\nuser root\n"+listener(address)+listener(mutual)+
		"require_certificate true\nuse_identity_as_username true\n")
	s := &sinktest.Process{
		Command: func() *exec.Cmd { return exec.Command(binary, "-c", config) },
		Log:     filepath.Join(dir, "log"), Ready: func() bool { return sinktest.Listens(address) },
		StopSignal: syscall.SIGTERM, // it persists messages only on a clean stop
	}
	s.Start(t)
	return remote{
		server: s, login: creds.login("mqtt", address, "weida/test"),
		certificate: creds.certificate("mqtt", mutual, "weida/test"),
	}
}

// rabbitHeartbeat is in seconds. Over TLS, RabbitMQ 3 sometimes misses that a killed client's socket has closed. It
// then holds that AMQP 1.0 client's messages for six intervals, which by default is longer than a test waits.
// AMQP 0-9-1 clients ask for this interval anyway.
const rabbitHeartbeat = 10

func startRabbitMQ(t *testing.T, creds *credentials) remote {
	sinktest.Program(t, "rabbitmq-server", installServers)
	dir, address, names, inner := t.TempDir(), testaddr.Reserve(t), testaddr.Reserve(t), testaddr.Reserve(t)
	port := func(address string) string { return address[strings.LastIndex(address, ":")+1:] }
	config := filepath.Join(dir, "rabbitmq.conf")
	sinktest.WriteFile(t, config, fmt.Sprintf("listeners.tcp = none\nlisteners.ssl.1 = %s\n"+
		"ssl_options.cacertfile = %s\n"+
		"ssl_options.certfile = %s\nssl_options.keyfile = %s\nssl_options.verify = verify_peer\n"+
		"ssl_options.fail_if_no_peer_cert = false\nssl_cert_login_from = common_name\nauth_mechanisms.1 = PLAIN\n"+
		"auth_mechanisms.2 = EXTERNAL\ndefault_user = %s\ndefault_pass = %s\nmax_message_size = %d\n"+
		"heartbeat = %d\n",
		address, creds.ca, creds.cert, creds.key, login, password, serverLimit, rabbitHeartbeat))
	plugins := filepath.Join(dir, "plugins")
	sinktest.WriteFile(t, plugins, "[rabbitmq_auth_mechanism_ssl, rabbitmq_amqp1_0].\n")
	environment := append(os.Environ(), "HOME="+dir, "ERL_EPMD_PORT="+port(names), "ERL_EPMD_ADDRESS=127.0.0.1",
		"RABBITMQ_NODENAME=test"+port(address)+"@localhost", "RABBITMQ_DIST_PORT="+port(inner),
		"RABBITMQ_MNESIA_BASE="+dir, "RABBITMQ_LOG_BASE="+dir, "RABBITMQ_LOGS=-",
		"RABBITMQ_ENABLED_PLUGINS_FILE="+plugins, "RABBITMQ_PID_FILE="+filepath.Join(dir, "pid"),
		"RABBITMQ_CONFIG_FILE="+config, "RUNNING_UNDER_SYSTEMD=1", // makes the script exec the server
		"RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS=+S 1 +sbwt none +sbwtdcpu none +sbwtdio none") // no busy waiting
	process := func(log string, serves string, name string, args ...string) *sinktest.Process {
		return &sinktest.Process{
			Command: func() *exec.Cmd {
				cmd := exec.Command(name, args...)
				cmd.Env = environment
				return cmd
			},
			Log: filepath.Join(dir, log), Ready: func() bool { return sinktest.Listens(serves) },
		}
	}
	process("names.log", names, "epmd").Start(t) // or the server would start one that outlives the test
	s := process("log", address, "/usr/lib/rabbitmq/bin/rabbitmq-server")
	s.Start(t)
	conn, err := amqp.DialTLS("amqps://"+login+":"+password+"@"+address, &tls.Config{RootCAs: creds.authority.Pool()})
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	channel, err := conn.Channel()
	for _, queue := range []string{"test", "test1", "backlog", "test-a", "test-b", "test1-a", "test1-b"} {
		if err == nil {
			_, err = channel.QueueDeclare(queue, true, false, false, false, nil)
		}
	}
	for _, queue := range []string{"full", "test-full", "test1-full"} {
		if err == nil {
			_, err = channel.QueueDeclare(queue, true, false, false, false,
				amqp.Table{"x-max-length": 0, "x-overflow": "reject-publish"})
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	control := func(args ...string) {
		cmd := exec.Command("/usr/lib/rabbitmq/bin/rabbitmqctl", args...)
		cmd.Env = environment
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("rabbitmqctl %v: %v: %s", args, err, out)
		}
	}
	return remote{
		server: s, control: control, login: creds.login("amqp", address, "test"),
		certificate: creds.certificate("amqp", address, "test"),
	}
}

// asAMQP1 returns another queue of a RabbitMQ server, over AMQP 1.0. The result has no server of its own.
func asAMQP1(rabbit remote) remote {
	convert := func(args []string) []string {
		address := strings.Replace(strings.TrimSuffix(args[0], "/test"), "amqp", "amqp1", 1) + "//amq/queue/test1"
		return append([]string{address}, args[1:]...)
	}
	return remote{login: convert(rabbit.login), certificate: convert(rabbit.certificate)}
}

func startNATS(t *testing.T, creds *credentials) remote {
	s := natstest.Start(t, fmt.Sprintf("tls { ca_file: %q, cert_file: %q, key_file: %q, verify: true, timeout: 60 }\n"+
		"authorization { user: %q, password: %q }\n", creds.ca, creds.cert, creds.key, login, password))
	conn, err := nats.Connect(s.URL(), nats.RootCAs(creds.ca), nats.ClientCert(creds.cert, creds.key),
		nats.UserInfo(login, password), nats.Timeout(weidatest.TestTimeout))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	js, err := jetstream.New(conn)
	for _, stream := range []jetstream.StreamConfig{
		{Name: "test", Subjects: []string{"test", "test-a", "test-b"}, MaxMsgSize: serverLimit},
		{Name: "test-full", MaxBytes: 1, Discard: jetstream.DiscardNew},
	} {
		if err == nil {
			_, err = js.CreateStream(t.Context(), stream)
		}
	}
	if err != nil {
		t.Fatal(err)
	}
	both := append(creds.login("nats", s.Address, "test"), creds.certificate("", "", "")[3:]...)
	return remote{server: &s.Process, login: both, certificate: both} // it requires both a password and a certificate
}

func startKafka(t *testing.T, creds *credentials) remote {
	s := kafkatest.Start(t, kafkatest.Config{CA: creds.ca, Cert: creds.cert, Key: creds.key})
	s.AddTopic("test", 3)
	s.AddTopic("test-a", 3, "max.message.bytes", fmt.Sprint(serverLimit))
	s.AddTopic("test-b", 3)
	return remote{
		server: &s.Process, kafka: s,
		login:       append(creds.login("kafka", s.SecureLogin, "test"), "--sasl", "scram-sha-512"),
		certificate: creds.certificate("kafka", s.Mutual, "test"),
	}
}

// checkRefusals checks that `connector list` shows the reason for a wrong password or an untrusted
// server.
func checkRefusals(t *testing.T, must func(args ...string) string, creds *credentials, remotes map[string]remote) {
	t.Helper()
	wrong, stranger := sinktest.File(t, "wrong"), sinktest.File(t, string(sinktest.NewAuthority(t, "strangers").PEM))
	for name, refusal := range map[string]string{
		"mqtt":  "the server refused the connection: not authorized",
		"amqp":  "username or password not allowed",
		"amqp1": "connect and log in",
		"nats":  "Authorization Violation",
		"kafka": "SASL_AUTHENTICATION_FAILED",
	} {
		for file, remote := range map[string]struct{ instead, reason string }{
			creds.password: {wrong, refusal}, creds.ca: {stranger, "certificate signed by unknown authority"},
		} {
			flags := slices.Clone(remotes[name].login)
			flags[slices.Index(flags, file)] = remote.instead
			must(append([]string{
				"connector", "create", "wrong", "--queue", "/" + name + "/in", "--wait", "0",
				"--from",
			},
				flags...)...)
			launchtest.Until(t, name+" to report "+remote.reason, func() bool {
				return strings.Contains(must("connector", "list"), remote.reason)
			})
			must("connector", "delete", "wrong")
		}
	}
}

// loginSettings returns the keys of a [[connector]] table for a password login.
func (s *credentials) loginSettings() string {
	return fmt.Sprintf("password_file = %q\nca_file = %q", s.password, s.ca)
}

// checkUndeliverable checks that a single broker keeps a message for an AMQP 1.0 queue that is full or
// missing. address is that of another queue on the server.
func checkUndeliverable(t *testing.T, creds *credentials, address string) {
	t.Helper()
	config := ""
	for _, name := range []string{"full", "missing"} {
		config += fmt.Sprintf("[[queue]]\npath = \"/%s\"\n", name) +
			connectorTable(name, "/"+name, "to", strings.TrimSuffix(address, "test1")+name, creds.loginSettings())
	}
	dir, file := weidatest.BrokerDir(t, config)
	p, urls := weidatest.Broker(t, file, 2)
	admin := filepath.Join(dir, "a")
	for i, name := range []string{"full", "missing"} {
		weidatest.Run(t, nil, "request", urls[i], "--data", "kept").Want(t, 0, "\n", "")
		kept := func() bool {
			return weidatest.Run(t, nil, "queue", "peek", "/"+name, "--raw", "--admin", admin).Out == "kept"
		}
		p.AwaitText(p.Log, func(log string) bool {
			return strings.Contains(log, `retrying" connector=`+name) || !kept()
		})
		if !kept() {
			t.Errorf("the message for the %s queue is gone", name)
		}
	}
	p.MustStop()
}

// checkBacklog checks that many windows of credit bring a whole backlog from an AMQP 1.0 server.
func checkBacklog(t *testing.T, creds *credentials, address string) {
	t.Helper()
	const messages = 3000
	address = strings.TrimSuffix(address, "test1") + "backlog"
	for _, direction := range []string{"to", "from"} {
		dir, file := weidatest.BrokerDir(t, "[[queue]]\npath = \"/q\"\n"+
			connectorTable("c", "/q", direction, address, creds.loginSettings(), "max_in_flight = 32"))
		p, urls := weidatest.Broker(t, file, 1)
		left := messages
		if direction == "to" {
			weidatest.Run(t, strings.NewReader(strings.Repeat("x\n", messages)), "send", urls[0]).Want(t, 0, "", "")
			left = 0
		}
		launchtest.Until(t, "the backlog to move "+direction+" the server", func() bool {
			list := weidatest.Run(t, nil, "queue", "list", "--admin", filepath.Join(dir, "a")).Out
			return strings.Contains(strings.Join(strings.Fields(list), " "), fmt.Sprintf("/q %d ", left))
		})
		p.MustStop()
	}
}

// A single broker runs the connectors of its configuration.
func TestSingleBrokerConnectors(t *testing.T) {
	t.Parallel()
	creds := newCredentials(t)
	address := startMosquitto(t, creds).login[0]
	dir, file := weidatest.BrokerDir(t, "[[queue]]\npath = \"/out\"\n[[queue]]\npath = \"/in\"\n"+
		connectorTable("out", "/out", "to", address, creds.loginSettings(), `max_message_bytes = "5B"`)+
		connectorTable("in", "/in", "from", address, creds.loginSettings()))
	p, urls := weidatest.Broker(t, file, 2)
	admin := filepath.Join(dir, "a")
	weidatest.Run(t, strings.NewReader("too large\nfits\n"), "request", urls[0], "--topic", "a.b").Want(t, 0, "\n\n", "")
	weidatest.Run(t, nil, "sub", urls[1], "--queue", "--count", "1", "--topics").Want(t, 0, "a.b\tfits\n", "")
	launchtest.Until(t, "only the large message to stay", func() bool {
		return weidatest.Run(t, nil, "queue", "peek", "/out", "--raw", "--admin", admin).Out == "too large"
	})
	weidatest.Run(t, nil, "connector", "delete", "in", "--admin", admin).Want(t, 1, "", "[[connector]]")
	p.MustStop()
}

// The servers take long to start, so two tests share them.
func TestConnectorsWithServers(t *testing.T) {
	t.Parallel()
	creds := newCredentials(t)
	remotes := map[string]remote{}
	var servers []*sinktest.Process
	for name, start := range map[string]func(*testing.T, *credentials) remote{
		"mqtt": startMosquitto, "amqp": startRabbitMQ, "nats": startNATS, "kafka": startKafka,
	} {
		remotes[name] = start(t, creds)
		servers = append(servers, remotes[name].server)
	}
	remotes["amqp1"] = asAMQP1(remotes["amqp"])
	t.Run("trials", func(t *testing.T) {
		for name, o := range remotes {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				runTrials(t, name, o)
			})
		}
	})
	if !testing.Short() { // it restarts every server, which takes minutes
		t.Run("cluster", func(t *testing.T) { testClusterConnectors(t, creds, remotes, servers) })
	}
}

// Messages flow from one queue through another system into a second queue, while first that system
// and then a queue's owner are restarted. No message is lost, and duplicates are detected by id.
// Each system requires TLS and authentication.
func testClusterConnectors(t *testing.T, creds *credentials, remotes map[string]remote, servers []*sinktest.Process) {
	nodes := weidatest.ThreeNodes(t)
	weidatest.Configure(t, nodes)
	weidatest.LaunchAll(t, nodes)
	must := func(args ...string) string {
		t.Helper()
		r := weidatest.Run(t, nil, append(args, "--admin", nodes[0].Admin())...)
		if r.Code != 0 {
			t.Fatalf("%v: %s", args, r.Err)
		}
		return r.Out
	}
	ledgers := map[string]*weidatest.Clients{}
	for name, o := range remotes {
		from, to := "/"+name+"/out", "/"+name+"/in"
		must("queue", "create", from, weidatest.Patiently, "--consume", "*")
		must("queue", "create", to, weidatest.Patiently, "--consume", "*")
		create := []string{"connector", "create", weidatest.Patiently}
		must(slices.Concat(create, []string{name + "-in", "--queue", to, "--from"}, o.login)...)
		must(slices.Concat(create, []string{name + "-out", "--queue", from, "--to"}, o.certificate)...)
	}
	checkRefusals(t, must, creds, remotes)
	checkUndeliverable(t, creds, remotes["amqp1"].login[0])
	checkBacklog(t, creds, remotes["amqp1"].login[0])
	for name := range remotes { // last, or they would build a backlog while the servers start
		ledgers[name] = weidatest.NewPipelineClients(t, nodes, "/"+name+"/out", "/"+name+"/in", 1, nil)
	}
	weidatest.Run(t, nil, "queue", "delete", "/nats/in", "--force", "--admin", nodes[0].Admin()).Want(t, 1, "",
		"connector nats-in uses it")
	all := func(what string) {
		for name, c := range ledgers {
			t.Logf("%s: %s: %v", what, name, c.Ledger)
			c.Ledger.AwaitProgress(t)
		}
	}
	all("at first")
	for _, s := range servers {
		s.Stop()
	}
	launchtest.Until(t, "a degraded connector", func() bool {
		return strings.Contains(must("connector", "list"),
			"degraded")
	})
	all("while the other systems are down")
	for _, c := range ledgers { // they would take the CPU time that the servers need to start
		c.Pause()
	}
	for _, s := range servers {
		s.Run()
	}
	for _, s := range servers {
		s.AwaitReady()
	}
	for _, c := range ledgers {
		c.Resume()
	}
	all("after the other systems")
	victim := weidatest.Owner(t, nodes, "/kafka/out")
	victim.P.Kill()
	victim.Launch(t)
	victim.Ready(t)
	all("after the owner")
	for _, c := range ledgers {
		c.Finish(t)
	}
	must("connector", "delete", "mqtt-in")
	if list := must("connector", "list", "--json"); strings.Contains(list, "mqtt-in") ||
		strings.Contains(list, password) {
		t.Errorf("the list shows a deleted connector or a password:\n%s", list)
	}
}
