//go:build cluster

package engine

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/url"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/weir-agent/weir/internal/system/tcplisten"
	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/replication"
)

const (
	// Account is the NATS account that holds the streams. system is the account that may remove
	// nodes.
	Account = "$G"
	system  = "$SYS"
	// MaxPayload limits the size of one NATS message. Larger steps are split.
	MaxPayload = 8 << 20
	// CallTimeout is the timeout of one request to the engine. A group without a leader silently
	// drops requests.
	CallTimeout = time.Second
	// startTimeout is how long Start waits for the server to accept connections.
	startTimeout = 10 * time.Second
)

// Engine is the embedded NATS server and its in-process client connections.
type Engine struct {
	Server *server.Server
	JS     jetstream.JetStream
	app    *nats.Conn
	sys    *nats.Conn
	log    *engineLog
}

// Options configures an engine. See cluster.Options for the fields.
type Options struct {
	Name     string
	Node     string
	Listen   string
	Seeds    []string
	Peers    []weida.Fingerprint
	MaxStore int64
	DataDir  string
	Identity weida.IdentitySource
	Log      *slog.Logger
}

// Errors that stop an engine from storing logs. The node can be restarted afterwards.
var (
	ErrDisk    = errors.New("the disk of this node is full or has failed")
	ErrRemoved = errors.New("this node was removed from the cluster while it was unreachable")
)

// Start starts an engine. It fails with ErrDisk if it cannot open its store.
func Start(o *Options) (*Engine, error) {
	host, portText, err := net.SplitHostPort(o.Listen)
	if err != nil {
		return nil, fmt.Errorf("cluster.listen: %w", err)
	}
	port, err := strconv.Atoi(portText)
	if err != nil {
		return nil, fmt.Errorf("cluster.listen: %w", err)
	}
	tlsConfig, err := routeTLS(o)
	if err != nil {
		return nil, err
	}
	var routes []*url.URL
	for _, seed := range o.Seeds {
		routes = append(routes, &url.URL{Scheme: "nats", Host: seed})
	}
	password := rand.Text() // never leaves this process
	sys := server.NewAccount(system)
	so := &server.Options{
		ServerName: o.Node, Host: "127.0.0.1", Port: server.RANDOM_PORT, NoSigs: true,
		MaxPayload: MaxPayload, JetStream: true, StoreDir: filepath.Join(o.DataDir, "cluster"),
		JetStreamMaxStore: o.MaxStore, JetStreamMaxMemory: 64 << 20, DisableJetStreamBanner: true,
		// A confirm promises that a quorum has synced the message, so this is not configurable.
		SyncAlways:    true,
		Accounts:      []*server.Account{sys},
		SystemAccount: system,
		Users: []*server.User{
			{Username: "app", Password: password},
			{Username: "sys", Password: password, Account: sys},
		},
		Cluster: server.ClusterOpts{
			Name: o.Name, Host: host, Port: port, TLSConfig: tlsConfig, TLSTimeout: 5, ConnectRetries: 1 << 30,
			PoolSize: -1,
		},
		Routes: routes,
		Tags:   []string{hex.EncodeToString([]byte(o.Node))}, // for placement; tags ignore case, and names do not
	}
	s, err := server.NewServer(so)
	if err != nil {
		return nil, fmt.Errorf("cluster: %w", err)
	}
	log := &engineLog{log: o.Log.With("part", "engine"), lastWarning: map[string]time.Time{}}
	s.SetLoggerV2(log, false, false, false)
	s.Start()
	e := &Engine{Server: s, log: log}
	if err := log.fault(); err != nil {
		return nil, errors.Join(err, e.Close())
	}
	if !s.ReadyForConnections(startTimeout) {
		return nil, errors.Join(fmt.Errorf(
			"cluster.listen: %s cannot be used; see the log for the reason", o.Listen), e.Close())
	}
	tcplisten.RaiseBacklogAt(s.ClusterAddr())
	tcplisten.RaiseBacklogAt(s.Addr())
	if e.app, err = connect(s, "app", password); err == nil {
		e.sys, err = connect(s, "sys", password)
	}
	if err == nil {
		e.JS, err = jetstream.New(e.app, jetstream.WithDefaultTimeout(CallTimeout))
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("cluster: %w", err), e.Close())
	}
	return e, nil
}

func connect(s *server.Server, user, password string) (*nats.Conn, error) {
	return nats.Connect("", nats.InProcessServer(s), nats.UserInfo(user, password), nats.MaxReconnects(-1),
		nats.ReconnectBufSize(-1))
}

// Err returns ErrDisk after a failed write, ErrRemoved after the node's removal, and otherwise nil.
func (e *Engine) Err() error {
	if err := e.log.fault(); err != nil || e.Server.JetStreamEnabled() {
		return err
	}
	return ErrDisk
}

// Behind returns the number of replicas on this server that lag behind their leaders or cannot
// catch up.
func (e *Engine) Behind(ctx context.Context) (int, error) {
	payload, err := json.Marshal(server.HealthzOptions{Details: true})
	if err != nil {
		return 0, err
	}
	reply, err := e.sys.RequestWithContext(ctx, "$SYS.REQ.SERVER."+e.Server.ID()+".HEALTHZ", payload)
	if err != nil {
		return 0, err
	}
	var health server.ServerAPIHealthzResponse
	if err := json.Unmarshal(reply.Data, &health); err != nil {
		return 0, err
	}
	if health.Data == nil {
		return 0, fmt.Errorf("unexpected health response from the engine: %s", reply.Data)
	}
	return len(health.Data.Errors), nil
}

// Close stops the engine and keeps its data.
func (e *Engine) Close() error {
	if e.app != nil {
		e.app.Close()
	}
	if e.sys != nil {
		e.sys.Close()
	}
	e.Server.Shutdown()
	e.Server.WaitForShutdown()
	return nil
}

// routeTLS returns the TLS configuration for connections between nodes. Each side must present a
// key listed in o.Peers.
func routeTLS(o *Options) (*tls.Config, error) {
	id, err := o.Identity.Current()
	if err != nil {
		return nil, err
	}
	pair, err := tls.X509KeyPair(id.PEM(), id.PEM())
	if err != nil {
		return nil, fmt.Errorf("cluster: %w", err)
	}
	return &tls.Config{
		MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{pair},
		ClientAuth: tls.RequireAnyClientCert,
		// The certificates are self-signed: VerifyConnection compares the key instead.
		InsecureSkipVerify: true,
		VerifyConnection: func(state tls.ConnectionState) error {
			if len(state.PeerCertificates) == 0 {
				return errors.New("the other node has no certificate")
			}
			key := fingerprint(state.PeerCertificates[0])
			if !slices.Contains(o.Peers, key) {
				return fmt.Errorf("a node with the key %s is not in cluster.peers", key)
			}
			return nil
		},
	}, nil
}

func fingerprint(c *x509.Certificate) weida.Fingerprint {
	return sha256.Sum256(c.RawSubjectPublicKeyInfo)
}

// Read requests messages from any replica of a stream and calls f for each, until f returns false
// or an error. It fails if the next message takes longer than timeout, since a stopping replica
// does not reply.
func (e *Engine) Read(stream string, timeout time.Duration, request map[string]any,
	f func(*nats.Msg) (more bool, err error),
) error {
	payload, err := json.Marshal(request)
	if err != nil {
		return err
	}
	sub, err := e.app.SubscribeSync(e.app.NewInbox())
	if err != nil {
		return err
	}
	defer func() { _ = sub.Unsubscribe() }() // it fails only if the connection is closed
	if err := e.app.PublishRequest("$JS.API.DIRECT.GET."+stream, sub.Subject, payload); err != nil {
		return err
	}
	for {
		m, err := sub.NextMsg(timeout)
		if err != nil {
			return fmt.Errorf("reading %s: %w", stream, err)
		}
		if m.Header.Get("Status") != "" { // end of the batch, or no messages
			return nil
		}
		if more, err := f(m); !more || err != nil {
			return err
		}
	}
}

// IsFull reports whether err means that the stream is full. The code alone is not enough: the
// server also uses it for store failures after which other nodes may have the message.
func IsFull(err *jetstream.APIError) bool {
	return err.ErrorCode == jetstream.ErrorCode(server.JSStreamStoreFailedF) &&
		err.Description == server.ErrMaxBytes.Error()
}

// Sequence returns the stream sequence of a message from Read, or 0 if it has none.
func Sequence(m *nats.Msg) uint64 {
	seq, err := strconv.ParseUint(m.Header.Get("Nats-Sequence"), 10, 64)
	if err != nil {
		return 0
	}
	return seq
}

const (
	// removeTimeout is how long RemoveServer retries. It allows for a leader election.
	removeTimeout    = 30 * time.Second
	removeRetryDelay = 50 * time.Millisecond
	// codeNotMember means that the server is not, or no longer, a member of the cluster.
	codeNotMember = 10044
	// codeChanging means that another server is being added or removed.
	codeChanging = 10202
)

// Runs reports whether the named node replies to a ping.
func (e *Engine) Runs(ctx context.Context, name string) (bool, error) {
	payload, err := json.Marshal(server.EventFilterOptions{Name: name, ExactMatch: true})
	if err != nil {
		return false, err
	}
	ctx, cancel := context.WithTimeout(ctx, CallTimeout)
	defer cancel()
	_, err = e.sys.RequestWithContext(ctx, "$SYS.REQ.SERVER.PING", payload)
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, nats.ErrNoResponders) {
		return false, nil
	}
	return err == nil, err
}

// RemoveServer removes a permanently lost node from the Raft groups. That node may have been the
// leader, so unanswered requests are retried.
func (e *Engine) RemoveServer(ctx context.Context, name string) error {
	request, err := json.Marshal(server.JSApiMetaServerRemoveRequest{Peer: replication.PeerID(name)})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, removeTimeout)
	defer cancel()
	for unanswered := false; ; {
		call, done := context.WithTimeout(ctx, 5*CallTimeout)
		reply, err := e.sys.RequestWithContext(call, server.JSApiRemoveServer, request)
		done()
		var result server.JSApiMetaServerRemoveResponse
		if err == nil {
			err = json.Unmarshal(reply.Data, &result)
		}
		switch {
		case err != nil:
			unanswered = true
		case result.Error == nil, unanswered && result.Error.ErrCode == codeNotMember:
			return nil
		case result.Error.ErrCode == codeNotMember:
			return fmt.Errorf("removing node %s: %w", name, replication.ErrNotMember)
		case result.Error.ErrCode != codeChanging:
			return fmt.Errorf("removing node %s: %s", name, result.Error.Description)
		default:
			err = errors.New(result.Error.Description)
		}
		select {
		case <-time.After(removeRetryDelay):
		case <-ctx.Done():
			return fmt.Errorf("removing node %s: %w (is there a quorum?)", name, err)
		}
	}
}

// engineLog adapts the NATS server's log to slog. The server's own logger would exit the process on
// Fatalf.
type engineLog struct {
	log *slog.Logger

	mu          sync.Mutex
	lastWarning map[string]time.Time // time of the last warning, by format string
	reason      error                // ErrDisk or ErrRemoved, once detected
}

// faults lists fragments of the lines that the server logs when it stops storing some or all
// streams. It reports this in no other way.
var faults = map[string]error{
	"Can't start JetStream": ErrDisk, "ritical write error": ErrDisk, "our server was removed": ErrRemoved,
}

func (l *engineLog) fault() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.reason
}

// detectFaultLocked records the first fault that appears in the log.
func (l *engineLog) detectFaultLocked(format string) {
	for part, err := range faults {
		if l.reason == nil && strings.Contains(format, part) {
			l.reason = err
		}
	}
}

// logInterval rate-limits warnings of the same kind, such as those about a node that is down.
const logInterval = 30 * time.Second

func (l *engineLog) logf(level slog.Level, format string, v []any) {
	l.log.Log(context.Background(), level, strings.TrimSpace(fmt.Sprintf(format, v...)))
}

func (l *engineLog) Errorf(format string, v ...any) {
	l.mu.Lock()
	l.detectFaultLocked(format)
	level := slog.LevelDebug
	if time.Since(l.lastWarning[format]) >= logInterval {
		l.lastWarning[format], level = time.Now(), slog.LevelWarn
	}
	l.mu.Unlock()
	l.logf(level, format, v)
}

func (l *engineLog) Fatalf(format string, v ...any) {
	l.mu.Lock()
	l.detectFaultLocked(format)
	l.mu.Unlock()
	l.logf(slog.LevelError, format, v)
}

func (l *engineLog) Warnf(format string, v ...any)   { l.logf(slog.LevelDebug, format, v) }
func (l *engineLog) Noticef(format string, v ...any) { l.logf(slog.LevelDebug, format, v) }
func (l *engineLog) Debugf(format string, v ...any)  { l.logf(slog.LevelDebug, format, v) }
func (l *engineLog) Tracef(format string, v ...any)  { l.logf(slog.LevelDebug, format, v) }
