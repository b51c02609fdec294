//go:build cluster && faults && linux

package cluster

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

	"github.com/weir-agent/weir/cmd/weida/e2e/internal/weidatest"
	"github.com/weir-agent/weir/internal/test/disktest"
	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/testaddr"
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
func threeOnDisks(t *testing.T) ([]*weidatest.ClusterNode, map[*weidatest.ClusterNode]*disk) {
	t.Helper()
	nodes := weidatest.ThreeNodes(t)
	disks := map[*weidatest.ClusterNode]*disk{}
	for _, n := range nodes {
		disks[n] = newDisk(t)
		n.Data = filepath.Join(disks[n].at, "data")
	}
	weidatest.Configure(t, nodes)
	weidatest.LaunchAll(t, nodes)
	return nodes, disks
}

// newQueueClients creates /q and starts its clients.
func newQueueClients(t *testing.T, nodes []*weidatest.ClusterNode) *weidatest.Clients {
	t.Helper()
	if r := weidatest.Run(t, nil, "queue", "create", "/q", weidatest.Patiently, "--consume", "*",
		"--max-bytes", "4MB", "--admin",
		nodes[0].Admin()); r.Code != 0 {
		t.Fatal(r.Err)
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
		c.Ledger.AwaitProgress(t)
		for _, n := range nodes { // freeze all nodes first
			n.P.Signal(syscall.SIGSTOP)
		}
		for _, n := range nodes {
			disks[n].cutPower()
			n.P.Kill()
			// A process being forked by another goroutine may briefly hold a file open.
			launchtest.Until(t, "the disk to unmount", func() bool {
				return exec.Command("umount", disks[n].at).Run() == nil
			})
			disks[n].run("mount", "-o", "loop", disks[n].image, disks[n].at)
		}
		t.Log("at a power cut:", c.Ledger)
		weidatest.LaunchAll(t, nodes)
	}
	c.Ledger.AwaitProgress(t)
	c.Finish(t)
	for _, n := range nodes {
		n.P.MustStop()
	}
}

// The cluster continues without a node whose disk is full, and the node rejoins once there is
// space.
func TestClusterSurvivesFullDisk(t *testing.T) {
	t.Parallel()
	nodes, disks := threeOnDisks(t)
	testDiskFault(t, nodes, func(n *weidatest.ClusterNode) (repair func()) { return disks[n].fill() })
}

// Like TestClusterSurvivesFullDisk, but writes and syncs fail with EIO. It runs alone, because this process
// serves the disks, and nodes whose syncs wait behind the other tests may never elect a leader.
func TestClusterSurvivesFailingDisk(t *testing.T) {
	need(t, disktest.Available() == nil, "a disk that fails on demand needs root and /dev/fuse")
	nodes := weidatest.ThreeNodes(t)
	disks := map[*weidatest.ClusterNode]*disktest.Disk{}
	for _, n := range nodes {
		n.Data = t.TempDir()
		disk, err := disktest.Mount(t.TempDir(), n.Data, disktest.Options{})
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
	weidatest.Configure(t, nodes)
	weidatest.LaunchAll(t, nodes)
	testDiskFault(t, nodes, func(n *weidatest.ClusterNode) (repair func()) {
		return disks[n].Add(disktest.Fault{Ops: disktest.Write | disktest.Sync, Err: syscall.EIO}).End
	})
}

// testDiskFault creates a queue, breaks its owner's disk, and checks that the cluster recovers.
func testDiskFault(t *testing.T, nodes []*weidatest.ClusterNode, breakDisk func(*weidatest.ClusterNode) (repair func())) {
	t.Helper()
	c := newQueueClients(t, nodes)
	c.Ledger.AwaitProgress(t)
	broken := weidatest.Owner(t, nodes, "/q")
	repair := breakDisk(broken)
	// Wait until the node has left the cluster and failed once to rejoin.
	broken.P.AwaitText(broken.P.Log, func(s string) bool { return strings.Count(s, "will try to rejoin") >= 2 })
	c.Ledger.AwaitProgress(t)
	repair()
	launchtest.Until(t, "the node with the bad disk", func() bool {
		return weidatest.Run(t, nil, "queue", "list", "--wait", "10s", "--admin", broken.Admin()).Code == 0
	})
	other := nodeExcept(nodes, broken) // without it, the quorum depends on the repaired node
	other.P.Kill()
	c.Ledger.AwaitProgress(t)
	other.Launch(t)
	c.Finish(t)
}

// A node that restarts without its data recovers it from the others. Each node is wiped in turn, so
// no original copy remains.
func TestClusterRebuildsLostDisk(t *testing.T) {
	t.Parallel()
	nodes := weidatest.ThreeNodes(t)
	weidatest.Configure(t, nodes)
	weidatest.LaunchAll(t, nodes)
	c := newQueueClients(t, nodes)
	for _, n := range nodes {
		c.Ledger.AwaitProgress(t)
		n.P.Kill()
		if err := os.RemoveAll(filepath.Join(n.Dir, "cluster")); err != nil {
			t.Fatal(err)
		}
		n.Launch(t)
		n.Ready(t)
		if r := weidatest.Run(t, nil, "queue", "list", "--wait", "1m", "--admin", n.Admin()); r.Code != 0 {
			t.Fatalf("%s has not caught up: %s", n.Name, r.Err)
		}
	}
	c.Ledger.AwaitProgress(t)
	c.Finish(t)
	for _, n := range nodes {
		n.P.MustStop()
	}
}

// The replicas of a permanently lost node move to a new one. When `queue list --wait` returns on it,
// it counts toward the quorum, so the next node may stop at once.
func TestClusterReplacesNode(t *testing.T) {
	t.Parallel()
	for name, removeFirst := range map[string]bool{"start first": false, "remove first": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			nodes := weidatest.ThreeNodes(t)
			spare := &weidatest.ClusterNode{
				Name: "n4", Dir: t.TempDir(), Peer: testaddr.Reserve(t), Listen: testaddr.Reserve(t),
				Spare: true,
			}
			weidatest.Configure(t, append(slices.Clone(nodes), spare))
			weidatest.LaunchAll(t, nodes)
			c := newQueueClients(t, nodes)
			c.Ledger.AwaitProgress(t)
			remove := []string{"node", "remove", "n3", "--admin", nodes[0].Admin()}
			weidatest.Run(t, nil, remove...).Want(t, 1, "", "n3 is running")
			nodes[2].P.Kill()
			if !removeFirst {
				spare.Launch(t)
				spare.Ready(t)
			}
			if r := weidatest.Run(t, nil, remove...); r.Code != 0 {
				t.Fatal(r.Err)
			}
			if removeFirst {
				spare.Launch(t)
			}
			if r := weidatest.Run(t, nil, "queue", "list", "--wait", "90s", "--admin", spare.Admin()); r.Code != 0 {
				t.Fatalf("the new node has not caught up: %s", r.Err)
			}
			nodes[1].P.Kill()
			c.Ledger.AwaitProgress(t)
			nodes[1].Launch(t)
			c.Finish(t)
		})
	}
}

// A queue with five replicas stays available after losing its owner and one more node.
func TestClusterOfFiveSurvivesLosingTwo(t *testing.T) {
	t.Parallel()
	nodes := weidatest.NewNodes(t, 5)
	weidatest.Configure(t, nodes)
	weidatest.LaunchAll(t, nodes)
	c := newQueueClients(t, nodes)
	if r := weidatest.Run(t, nil, "queue", "set", "/q", "--replicas", "5", "--admin", nodes[0].Admin()); r.Code != 0 {
		t.Fatal(r.Err)
	}
	for _, n := range nodes {
		if r := weidatest.Run(t, nil, "queue", "list", "--wait", "1m", "--admin", n.Admin()); r.Code != 0 {
			t.Fatalf("%s has not caught up: %s", n.Name, r.Err)
		}
	}
	c.Ledger.AwaitProgress(t)
	first := weidatest.Owner(t, nodes, "/q")
	second := nodeExcept(nodes, first)
	first.P.Kill()
	second.P.Kill()
	c.Ledger.AwaitProgress(t)
	c.Finish(t)
}
