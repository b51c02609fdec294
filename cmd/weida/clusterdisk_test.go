//go:build cluster && faults && linux

package main

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/testaddr"
	"github.com/weir-agent/weir/wab/wabtest/disktest"
)

// disk is a loop-mounted file system that can simulate power loss.
type disk struct {
	t         *testing.T
	image, at string
}

const diskBytes = 400 << 20

func newDisk(t *testing.T) *disk {
	t.Helper()
	need(t, os.Geteuid() == 0, "loop mounts need root")
	_, err := exec.LookPath("mkfs.ext4")
	need(t, err == nil, "mkfs.ext4 is missing: install e2fsprogs")
	d := &disk{t: t, image: filepath.Join(t.TempDir(), "image"), at: t.TempDir()}
	if err := errors.Join(os.WriteFile(d.image, nil, 0o600), os.Truncate(d.image, diskBytes)); err != nil {
		t.Fatal(err)
	}
	d.run("mkfs.ext4", "-q", d.image)
	d.run("mount", "-o", "loop", d.image, d.at)
	t.Cleanup(func() { d.run("umount", "--lazy", d.at) })
	return d
}

func (d *disk) run(name string, args ...string) {
	d.t.Helper()
	if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		d.t.Errorf("%s: %v: %s", name, err, out)
	}
}

// cutPower shuts the file system down immediately, discarding all unsynced data including the
// journal.
func (d *disk) cutPower() {
	d.t.Helper()
	const (
		shutdown = 0x8004587d // EXT4_IOC_SHUTDOWN
		noFlush  = 2          // EXT4_GOING_FLAGS_NOLOGFLUSH
	)
	f, err := os.Open(d.at)
	if err == nil {
		err = errors.Join(unix.IoctlSetPointerInt(int(f.Fd()), shutdown, noFlush), f.Close())
	}
	if err != nil {
		d.t.Fatal(err)
	}
}

// fill uses up all free space and returns a function that releases it.
func (d *disk) fill() (free func()) {
	d.t.Helper()
	filler := filepath.Join(d.at, "filler")
	f, err := os.Create(filler)
	if err != nil {
		d.t.Fatal(err)
	}
	for block := make([]byte, 1<<20); len(block) > 0; { // smaller and smaller blocks, to the last byte
		if _, err := f.Write(block); err != nil {
			block = block[:len(block)/2]
		}
	}
	if err := f.Close(); err != nil {
		d.t.Fatal(err)
	}
	return func() {
		if err := os.Remove(filler); err != nil {
			d.t.Error(err)
		}
	}
}

// threeOnDisks starts three nodes on separate disks.
func threeOnDisks(t *testing.T) ([]*clusterNode, map[*clusterNode]*disk) {
	t.Helper()
	nodes := threeNodes(t)
	disks := map[*clusterNode]*disk{}
	for _, n := range nodes {
		disks[n] = newDisk(t)
		n.data = filepath.Join(disks[n].at, "data")
	}
	configure(t, nodes)
	launchAll(t, nodes)
	return nodes, disks
}

// newQueueClients creates /q and starts its clients.
func newQueueClients(t *testing.T, nodes []*clusterNode) *clients {
	t.Helper()
	if r := run(t, nil, "queue", "create", "/q", patiently, "--consume", "*", "--max-bytes", "4MB", "--admin",
		nodes[0].admin()); r.code != 0 {
		t.Fatal(r.err)
	}
	return newClients(t, nodes, "/q", 32, nil)
}

// Confirmed messages survive when all machines lose power, and their unsynced data, at the same
// time.
func TestClusterSurvivesPowerCut(t *testing.T) {
	t.Parallel()
	nodes, disks := threeOnDisks(t)
	c := newQueueClients(t, nodes)
	for range 3 {
		c.ledger.awaitProgress(t)
		for _, n := range nodes { // freeze all nodes first
			n.p.Signal(syscall.SIGSTOP)
		}
		for _, n := range nodes {
			disks[n].cutPower()
			n.p.Kill()
			// A process being forked by another goroutine may briefly hold a file open.
			launchtest.Until(t, "the disk to unmount", func() bool {
				return exec.Command("umount", disks[n].at).Run() == nil
			})
			disks[n].run("mount", "-o", "loop", disks[n].image, disks[n].at)
		}
		t.Log("at a power cut:", c.ledger)
		launchAll(t, nodes)
	}
	c.ledger.awaitProgress(t)
	c.finish(t)
	for _, n := range nodes {
		n.p.mustStop()
	}
}

// The cluster continues without a node whose disk is full, and the node rejoins once there is
// space.
func TestClusterSurvivesFullDisk(t *testing.T) {
	t.Parallel()
	nodes, disks := threeOnDisks(t)
	testDiskFault(t, nodes, func(n *clusterNode) (repair func()) { return disks[n].fill() })
}

// Like TestClusterSurvivesFullDisk, but writes and syncs fail with EIO. It runs alone, because this process
// serves the disks, and nodes whose syncs wait behind the other tests may never elect a leader.
func TestClusterSurvivesFailingDisk(t *testing.T) {
	need(t, disktest.Available() == nil, "a disk that fails on demand needs root and /dev/fuse")
	nodes := threeNodes(t)
	disks := map[*clusterNode]*disktest.Disk{}
	for _, n := range nodes {
		n.data = t.TempDir()
		disk, err := disktest.Mount(t.TempDir(), n.data, disktest.Options{})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			if err := disk.Close(); err != nil {
				t.Error(err)
			}
		})
		disks[n] = disk
	}
	configure(t, nodes)
	launchAll(t, nodes)
	testDiskFault(t, nodes, func(n *clusterNode) (repair func()) {
		return disks[n].Add(disktest.Fault{Ops: disktest.Write | disktest.Sync, Err: syscall.EIO}).End
	})
}

// testDiskFault creates a queue, breaks its owner's disk, and checks that the cluster recovers.
func testDiskFault(t *testing.T, nodes []*clusterNode, breakDisk func(*clusterNode) (repair func())) {
	t.Helper()
	c := newQueueClients(t, nodes)
	c.ledger.awaitProgress(t)
	broken := owner(t, nodes, "/q")
	repair := breakDisk(broken)
	// Wait until the node has left the cluster and failed once to rejoin.
	broken.p.AwaitText(broken.p.Log, func(s string) bool { return strings.Count(s, "will try to rejoin") >= 2 })
	c.ledger.awaitProgress(t)
	repair()
	launchtest.Until(t, "the node with the bad disk", func() bool {
		return run(t, nil, "queue", "list", "--wait", "10s", "--admin", broken.admin()).code == 0
	})
	other := nodeExcept(nodes, broken) // without it, the quorum depends on the repaired node
	other.p.Kill()
	c.ledger.awaitProgress(t)
	other.launch(t)
	c.finish(t)
}

// A node that restarts without its data recovers it from the others. Each node is wiped in turn, so
// no original copy remains.
func TestClusterRebuildsLostDisk(t *testing.T) {
	t.Parallel()
	nodes := threeNodes(t)
	configure(t, nodes)
	launchAll(t, nodes)
	c := newQueueClients(t, nodes)
	for _, n := range nodes {
		c.ledger.awaitProgress(t)
		n.p.Kill()
		if err := os.RemoveAll(filepath.Join(n.dir, "cluster")); err != nil {
			t.Fatal(err)
		}
		n.launch(t)
		n.ready(t)
		if r := run(t, nil, "queue", "list", "--wait", "1m", "--admin", n.admin()); r.code != 0 {
			t.Fatalf("%s has not caught up: %s", n.name, r.err)
		}
	}
	c.ledger.awaitProgress(t)
	c.finish(t)
	for _, n := range nodes {
		n.p.mustStop()
	}
}

// The replicas of a permanently lost node move to a new one. When `queue list --wait` returns on it,
// it counts toward the quorum, so the next node may stop at once.
func TestClusterReplacesNode(t *testing.T) {
	t.Parallel()
	for name, removeFirst := range map[string]bool{"start first": false, "remove first": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			nodes := threeNodes(t)
			spare := &clusterNode{
				name: "n4", dir: t.TempDir(), peer: testaddr.Reserve(t), listen: testaddr.Reserve(t),
				spare: true,
			}
			configure(t, append(slices.Clone(nodes), spare))
			launchAll(t, nodes)
			c := newQueueClients(t, nodes)
			c.ledger.awaitProgress(t)
			remove := []string{"node", "remove", "n3", "--admin", nodes[0].admin()}
			run(t, nil, remove...).want(t, 1, "", "n3 is running")
			nodes[2].p.Kill()
			if !removeFirst {
				spare.launch(t)
				spare.ready(t)
			}
			if r := run(t, nil, remove...); r.code != 0 {
				t.Fatal(r.err)
			}
			if removeFirst {
				spare.launch(t)
			}
			if r := run(t, nil, "queue", "list", "--wait", "90s", "--admin", spare.admin()); r.code != 0 {
				t.Fatalf("the new node has not caught up: %s", r.err)
			}
			nodes[1].p.Kill()
			c.ledger.awaitProgress(t)
			nodes[1].launch(t)
			c.finish(t)
		})
	}
}

// A queue with five replicas stays available after losing its owner and one more node.
func TestClusterOfFiveSurvivesLosingTwo(t *testing.T) {
	t.Parallel()
	nodes := newNodes(t, 5)
	configure(t, nodes)
	launchAll(t, nodes)
	c := newQueueClients(t, nodes)
	if r := run(t, nil, "queue", "set", "/q", "--replicas", "5", "--admin", nodes[0].admin()); r.code != 0 {
		t.Fatal(r.err)
	}
	for _, n := range nodes {
		if r := run(t, nil, "queue", "list", "--wait", "1m", "--admin", n.admin()); r.code != 0 {
			t.Fatalf("%s has not caught up: %s", n.name, r.err)
		}
	}
	c.ledger.awaitProgress(t)
	first := owner(t, nodes, "/q")
	second := nodeExcept(nodes, first)
	first.p.Kill()
	second.p.Kill()
	c.ledger.awaitProgress(t)
	c.finish(t)
}
