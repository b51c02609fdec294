// Package kafkatest is for weir's own tests; programs use package sinktest instead. It runs a real
// Apache Kafka broker: a single KRaft node that has its own data directory and can be killed and
// restarted. pom.xml lists the jars it needs.
package kafkatest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/weir-agent/weir/internal/test/testaddr"
	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/sinks/sinktest"
)

const (
	// Password is the password of Writer and Reader.
	Password = "s3cret-passw0rd"
	// Writer has all permissions; Reader has none.
	Writer = "writer"
	Reader = "reader"
)

// Server is one broker that is its own controller.
type Server struct {
	sinktest.Process
	// Address is the host:port of the listener without TLS or SASL. It is stable across restarts.
	Address string
	// Login is the address of the SASL listener.
	Login string
	// Proxied, Secure, SecureLogin and Mutual are the addresses of the optional listeners; see
	// Config.
	Proxied, Secure, SecureLogin, Mutual string
	// Dir contains the broker's configuration and data.
	Dir string

	t    testing.TB
	jars string
}

// Config holds a server's optional settings.
type Config struct {
	// Proxy, if set, adds the listener Proxied. It maps the listen address to the advertised one.
	Proxy func(address string) string
	// CA, Cert and Key are PEM files. They enable the listeners Secure (TLS), SecureLogin (TLS and
	// SASL) and Mutual (TLS with a client certificate).
	CA, Cert, Key string
	// More is added to the broker's configuration.
	More string
}

// Jars returns the directory of the Kafka jars, or calls sinktest.SkipMissing. It skips the test
// under -short.
func Jars(t testing.TB) string {
	t.Helper()
	testtier.Full(t)
	cache, err := os.UserCacheDir()
	if err != nil {
		t.Fatal(err)
	}
	dir := filepath.Join(cache, "weir", "kafka")
	_, err = exec.LookPath("java")
	found, _ := filepath.Glob(filepath.Join(dir, "kafka_*.jar")) // the pattern is valid
	if err == nil && len(found) > 0 {
		return dir
	}
	sinktest.SkipMissing(t, "the jars of Kafka, or java", "make sinks-servers")
	return ""
}

// Start runs a broker in a new data directory and waits until it is ready.
func Start(t testing.TB, c Config) *Server {
	t.Helper()
	s := prepare(t, testaddr.Reserve(t), c)
	s.Start(t)
	return s
}

// prepare returns a broker that is ready to start. controller is the address of that listener.
func prepare(t testing.TB, controller string, c Config) *Server {
	t.Helper()
	s := &Server{
		t: t, jars: Jars(t), Dir: t.TempDir(), Address: testaddr.Reserve(t),
		Login: testaddr.Reserve(t),
	}
	s.configure(controller, c)
	format := s.java("kafka.tools.StorageTool", "format", "--cluster-id", "d2VpcndlaXJ3ZWlyd2Vpcg", "--config",
		s.config(),
		"--add-scram", "SCRAM-SHA-256=[name="+Writer+",password="+Password+"]", "--add-scram",
		"SCRAM-SHA-512=[name="+Writer+",password="+Password+"]")
	if out, err := format.CombinedOutput(); err != nil {
		t.Fatalf("format: %v\n%s", err, out)
	}
	s.Process = sinktest.Process{
		Command: func() *exec.Cmd { return s.java("kafka.Kafka", s.config()) },
		Log:     filepath.Join(s.Dir, "log"),
		Ready: func() bool {
			if !sinktest.Listens(s.Address) { // much cheaper than creating a client
				return false
			}
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
			defer cancel()
			client := s.client()
			defer client.Close()
			return client.Ping(ctx) == nil
		},
	}
	return s
}

// Program writes a stand-in for the named Kafka distribution script to dir.
func Program(t testing.TB, dir, name string) {
	t.Helper()
	class := map[string]string{
		"kafka-server-start.sh": "kafka.Kafka", "kafka-storage.sh": "kafka.tools.StorageTool",
		"kafka-topics.sh":           "org.apache.kafka.tools.TopicCommand",
		"kafka-console-consumer.sh": "org.apache.kafka.tools.consumer.ConsoleConsumer",
	}[name]
	if class == "" {
		t.Fatalf("%s is not known", name)
	}
	text := "#!/bin/sh\nexec java '" + strings.Join(arguments(Jars(t), class), "' '") + "' \"$@\"\n"
	if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o700); err != nil {
		t.Fatal(err)
	}
}

// At returns a Server for querying a broker that is already running at address.
func At(t testing.TB, address string) *Server { return &Server{t: t, Address: address} }

func (s *Server) config() string { return filepath.Join(s.Dir, "server.properties") }

func (s *Server) configure(controller string, c Config) {
	s.t.Helper()
	var listeners, advertised, protocols []string
	add := func(name, protocol, address, shown string) {
		listeners = append(listeners, name+"://"+address)
		protocols = append(protocols, name+":"+protocol)
		if shown != "" {
			advertised = append(advertised, name+"://"+shown)
		}
	}
	add("DIRECT", "PLAINTEXT", s.Address, s.Address)
	add("LOGIN", "SASL_PLAINTEXT", s.Login, s.Login)
	add("CONTROLLER", "PLAINTEXT", controller, "")
	if c.Proxy != nil {
		address := testaddr.Reserve(s.t)
		s.Proxied = c.Proxy(address)
		add("PROXIED", "PLAINTEXT", address, s.Proxied)
	}
	if c.Cert != "" {
		s.Secure, s.SecureLogin, s.Mutual = testaddr.Reserve(s.t), testaddr.Reserve(s.t), testaddr.Reserve(s.t)
		add("SECURE", "SSL", s.Secure, s.Secure)
		add("SECURELOGIN", "SASL_SSL", s.SecureLogin, s.SecureLogin)
		add("MUTUAL", "SSL", s.Mutual, s.Mutual)
		s.keystore(&c)
	}
	plain := fmt.Sprintf("org.apache.kafka.common.security.plain.PlainLoginModule required user_%s=%q user_%s=%q;",
		Writer, Password, Reader, Password)
	text := []string{
		"process.roles=broker,controller", "node.id=1", "controller.quorum.voters=1@" +
			controller, "controller.listener.names=CONTROLLER",
		"listeners=" + strings.Join(listeners, ","), "advertised.listeners=" + strings.Join(advertised, ","),
		"listener.security.protocol.map=" + strings.Join(protocols, ","), "inter.broker.listener.name=DIRECT",
		// A killed broker cannot rejoin until its session expires.
		"broker.session.timeout.ms=2000", "broker.heartbeat.interval.ms=200",
		"log.dirs=" + filepath.Join(s.Dir, "data"), "auto.create.topics.enable=false",
		"log.retention.ms=-1", // the tests' records have fixed dates, which may be long past
		"offsets.topic.replication.factor=1", "transaction.state.log.replication.factor=1",
		"transaction.state.log.min.isr=1",
		"sasl.enabled.mechanisms=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER",
		"authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
		"super.users=User:ANONYMOUS;User:" + Writer + ";User:CN=server;User:CN=" + Writer, c.More,
	}
	for _, name := range []string{"login", "securelogin"} {
		const scram = "org.apache.kafka.common.security.scram.ScramLoginModule required;"
		for mechanism, module := range map[string]string{
			"plain": plain, "scram-sha-256": scram, "scram-sha-512": scram,
			"oauthbearer": "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required;",
		} {
			text = append(text, "listener.name."+name+"."+mechanism+".sasl.jaas.config="+module)
		}
	}
	s.write("server.properties", strings.Join(text, "\n")+"\n")
}

// keystore combines the key and certificate in one file, as the broker requires, and adds the TLS
// settings to c.
func (s *Server) keystore(c *Config) {
	s.t.Helper()
	var both []byte
	for _, file := range []string{c.Key, c.Cert} {
		text, err := os.ReadFile(file)
		if err != nil {
			s.t.Fatal(err)
		}
		both = append(both, text...)
	}
	store := s.write("keystore.pem", string(both))
	c.More += "\nssl.keystore.type=PEM\nssl.keystore.location=" + store +
		"\nssl.truststore.type=PEM\nssl.truststore.location=" + c.CA +
		"\nlistener.name.mutual.ssl.client.auth=required"
}

func (s *Server) write(name, text string) (path string) {
	s.t.Helper()
	path = filepath.Join(s.Dir, name)
	sinktest.WriteFile(s.t, path, text)
	return path
}

func (s *Server) java(class string, args ...string) *exec.Cmd {
	return exec.Command("java", append(arguments(s.jars, class), args...)...)
}

// arguments returns the java arguments that run class with a small heap.
func arguments(jars, class string) []string {
	return []string{"-Xmx256m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-cp", filepath.Join(jars, "*"), class}
}

// Client returns a client that is closed when the test ends.
func (s *Server) Client(opts ...kgo.Opt) *kgo.Client {
	s.t.Helper()
	c := s.client(opts...)
	s.t.Cleanup(c.Close)
	return c
}

func (s *Server) client(opts ...kgo.Opt) *kgo.Client {
	s.t.Helper()
	c, err := kgo.NewClient(append([]kgo.Opt{
		kgo.SeedBrokers(strings.Split(s.Address, ",")...),
		kgo.MetadataMinAge(50 * time.Millisecond), kgo.DisableClientMetrics(),
	}, opts...)...)
	if err != nil {
		s.t.Fatal(err)
	}
	return c
}

// AddTopic creates a topic and waits until it accepts records. configs alternates names and values.
func (s *Server) AddTopic(name string, partitions int, configs ...string) {
	s.t.Helper()
	one := kmsg.NewCreateTopicsRequestTopic()
	one.Topic, one.NumPartitions, one.ReplicationFactor = name, int32(partitions), 1
	for i := 0; i < len(configs); i += 2 {
		c := kmsg.NewCreateTopicsRequestTopicConfig()
		c.Name, c.Value = configs[i], kmsg.StringPtr(configs[i+1])
		one.Configs = append(one.Configs, c)
	}
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics, req.TimeoutMillis = append(req.Topics, one), 30_000
	client := s.client()
	defer client.Close()
	resp, err := req.RequestWith(s.t.Context(), client)
	if err == nil {
		err = kerr.ErrorForCode(resp.Topics[0].ErrorCode)
	}
	if err != nil {
		s.t.Fatalf("topic %s: %v", name, err)
	}
	s.await(name, false)
}

// DeleteTopic deletes a topic and returns when it is gone.
func (s *Server) DeleteTopic(name string) {
	s.t.Helper()
	one := kmsg.NewDeleteTopicsRequestTopic()
	one.Topic = kmsg.StringPtr(name)
	req := kmsg.NewPtrDeleteTopicsRequest()
	req.TopicNames, req.Topics, req.TimeoutMillis = []string{name}, append(req.Topics, one), 30_000
	client := s.client()
	defer client.Close()
	resp, err := req.RequestWith(s.t.Context(), client)
	if err == nil {
		err = kerr.ErrorForCode(resp.Topics[0].ErrorCode)
	}
	if err != nil {
		s.t.Fatalf("topic %s: %v", name, err)
	}
	s.await(name, true)
}

// Records returns every record in a topic, in order within each partition.
func (s *Server) Records(topic string) []*kgo.Record {
	s.t.Helper()
	ends := s.ends(topic)
	start := map[int32]kgo.Offset{}
	left := 0
	for p, end := range ends {
		start[p] = kgo.NewOffset().At(0)
		left += int(end)
	}
	// Without NoResetOffset, the client would wait for ever for records that were deleted.
	client := s.client(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: start}),
		kgo.ConsumeResetOffset(kgo.NoResetOffset()))
	defer client.Close()
	var all []*kgo.Record
	for left > 0 {
		fetches := client.PollFetches(s.t.Context())
		if err := fetches.Err(); err != nil {
			s.t.Fatal(err)
		}
		fetches.EachRecord(func(r *kgo.Record) {
			if r.Offset < ends[r.Partition] {
				all = append(all, r)
				left--
			}
		})
	}
	return all
}

// Stored is like Records, but returns only ids and payloads.
func (s *Server) Stored(topic string) (all []sinktest.Stored) {
	s.t.Helper()
	for _, r := range s.Records(topic) {
		all = append(all, sinktest.Stored{ID: ID(r), Payload: string(r.Value)})
	}
	return all
}

// ends returns the end offset of each partition of a topic.
func (s *Server) ends(topic string) map[int32]int64 {
	s.t.Helper()
	client := s.client()
	defer client.Close()
	ends, err := ends(s.t.Context(), client, topic)
	if err != nil {
		s.t.Fatalf("%s: %v", topic, err)
	}
	return ends
}

func ends(ctx context.Context, client *kgo.Client, topic string) (map[int32]int64, error) {
	ask := kmsg.NewMetadataRequestTopic()
	ask.Topic = kmsg.StringPtr(topic)
	meta := kmsg.NewPtrMetadataRequest()
	meta.Topics = append(meta.Topics, ask)
	found, err := meta.RequestWith(ctx, client)
	if err != nil {
		return nil, err
	}
	if err := kerr.ErrorForCode(found.Topics[0].ErrorCode); err != nil {
		return nil, err
	}
	one := kmsg.NewListOffsetsRequestTopic()
	one.Topic = topic
	for _, p := range found.Topics[0].Partitions {
		part := kmsg.NewListOffsetsRequestTopicPartition()
		part.Partition, part.Timestamp = p.Partition, -1
		one.Partitions = append(one.Partitions, part)
	}
	req := kmsg.NewPtrListOffsetsRequest()
	req.ReplicaID, req.Topics = -1, append(req.Topics, one)
	resp, err := req.RequestWith(ctx, client)
	if err != nil {
		return nil, err
	}
	all := map[int32]int64{}
	for _, p := range resp.Topics[0].Partitions {
		if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
			return nil, err
		}
		all[p.Partition] = p.Offset
	}
	return all, nil
}

// await waits until the topic exists and has leaders or, if gone is set, until it no longer exists.
// The broker acknowledges these changes before it applies them.
func (s *Server) await(topic string, gone bool) {
	s.t.Helper()
	deadline := time.Now().Add(sinktest.WaitTimeout)
	for {
		client := s.client() // a new client has no cached metadata
		_, err := ends(s.t.Context(), client, topic)
		client.Close()
		if gone && errors.Is(err, kerr.UnknownTopicOrPartition) || !gone && err == nil {
			return
		}
		if time.Now().After(deadline) {
			s.t.Fatalf("topic %s: want gone=%t within %v; last lookup error: %v",
				topic, gone, sinktest.WaitTimeout, err)
		}
	}
}

// ID returns the value of the weir-record-id header.
func ID(r *kgo.Record) string {
	for _, h := range r.Headers {
		if h.Key == "weir-record-id" {
			return string(h.Value)
		}
	}
	return ""
}
