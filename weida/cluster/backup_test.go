//go:build cluster

package cluster

import (
	"bytes"
	"compress/gzip"
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/weida"
)

func TestLaterBackupIsRefused(t *testing.T) {
	var b bytes.Buffer
	z := gzip.NewWriter(&b)
	_, err := z.Write([]byte(`{"replicas":"of another type","version":2}` + "\n"))
	if err := errors.Join(err, z.Close()); err != nil {
		t.Fatal(err)
	}
	if err := new(Node).Restore(t.Context(), &b); err == nil || !strings.Contains(err.Error(), "version 2") {
		t.Errorf("got %v, want an error that names the version", err)
	}
}

func TestClusterKeepsTheLogOfARestoreThatIsInterruptedWhileItCommits(t *testing.T) {
	t.Parallel()
	nodes, producer := startQueue(t, 3)
	n := nodes[0]
	ctx, interrupt := context.WithTimeout(t.Context(), time.Minute)
	defer interrupt()
	launchtest.Until(t, "the queue to accept a message", func() bool {
		confirm, err := producer.Request(ctx, weida.Meta{}, []byte("kept"))
		return err == nil && confirm.Close() == nil
	})
	var backup bytes.Buffer
	if err := errors.Join(n.Backup(ctx, "/q", &backup), n.Delete(ctx, "/q")); err != nil {
		t.Fatal(err)
	}
	launchtest.Until(t, "the queue to be deleted", func() bool {
		return !slices.ContainsFunc(nodes, func(n *Node) bool { return n.queue("/q") != nil || len(n.Paths()) > 0 })
	})
	commits, err := n.kv.Watch(t.Context(), queuePrefix+queueID("/q"), jetstream.UpdatesOnly(), jetstream.IgnoreDeletes())
	if err != nil {
		t.Fatal(err)
	}
	go func() {
		<-commits.Updates()
		interrupt()
	}()

	t.Log(n.Restore(ctx, &backup)) // it succeeds if the node happens to see the commit first
	launchtest.Until(t, "the restored message", func() bool { return ownerStats(nodes).Messages > 0 })
}
