// Command kvstore is an example of package weidaraft: a replicated key-value store with an HTTP API.
//
//	kvstore DIR            print the fingerprint of the key in DIR, which is created if needed
//	kvstore DIR MEMBER...  run the node in DIR; each MEMBER is FINGERPRINT@host:port
//
// A node uses its port for Raft over UDP, and for HTTP over TCP. The HTTP API has no authentication.
// docs/weida/raft.md shows how to start three nodes.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net"
	"net/http"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/weidaraft"
)

const keptSnapshots = 2

func main() {
	if len(os.Args) < 2 || strings.HasPrefix(os.Args[1], "-") {
		log.Fatal("usage: kvstore DIR [FINGERPRINT@host:port ...]")
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, os.Args[1], os.Args[2:]); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, dir string, members []string) error {
	identity, err := loadIdentity(dir)
	if err != nil {
		return err
	}
	if len(members) == 0 {
		fmt.Println(identity.Fingerprint())
		return nil
	}
	options := weidaraft.Options{Identity: identity}
	var cluster raft.Configuration
	for _, member := range members {
		fingerprint, hostPort, found := strings.Cut(member, "@")
		key, err := weida.ParseFingerprint(fingerprint)
		if err != nil || !found {
			return fmt.Errorf("the member %q is not FINGERPRINT@host:port", member)
		}
		options.Members = append(options.Members, key)
		cluster.Servers = append(cluster.Servers, weidaraft.Server(key, hostPort))
		if key == identity.Fingerprint() {
			options.Advertise = hostPort
		}
	}
	if options.Advertise == "" {
		return fmt.Errorf("the members must include this node, %v", identity.Fingerprint())
	}
	return serve(ctx, dir, raft.ServerID(identity.Fingerprint().String()), options, cluster)
}

func loadIdentity(dir string) (*weida.Identity, error) {
	source, err := weida.OpenIdentityDir(dir)
	if err != nil {
		return nil, err
	}
	return source.Current()
}

// serve runs one node until ctx is done.
func serve(ctx context.Context, dir string, id raft.ServerID, o weidaraft.Options, cluster raft.Configuration) error {
	socket, err := net.ListenPacket("udp", o.Advertise)
	if err != nil {
		return err
	}
	node, err := weidaraft.NewNode(socket, o)
	if err != nil {
		return err
	}
	defer node.Close()
	transport, err := node.Transport("kv")
	if err != nil {
		return err
	}

	db, err := raftboltdb.NewBoltStore(filepath.Join(dir, "raft.db"))
	if err != nil {
		return err
	}
	defer db.Close()
	snapshots, err := raft.NewFileSnapshotStore(dir, keptSnapshots, os.Stderr)
	if err != nil {
		return err
	}

	config := raft.DefaultConfig()
	config.LocalID = id
	config.LogLevel = "info"
	err = raft.BootstrapCluster(config, db, db, snapshots, transport, cluster)
	if err != nil && !errors.Is(err, raft.ErrCantBootstrap) { // only the first start bootstraps
		return err
	}
	replica, err := raft.NewRaft(config, store{}, db, db, snapshots, transport)
	if err != nil {
		return err
	}

	server := &http.Server{Addr: o.Advertise, Handler: api{replica}, ReadTimeout: requestTimeout}
	defer context.AfterFunc(ctx, func() { _ = server.Close() })()
	err = server.ListenAndServe()
	if errors.Is(err, http.ErrServerClosed) {
		err = nil
	}
	// Raft waits for its RPCs when it shuts down. Closing the node first fails those to unreachable nodes.
	return errors.Join(err, node.Close(), replica.Shutdown().Error())
}
