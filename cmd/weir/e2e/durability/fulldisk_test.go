//go:build faults && linux

package durability

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	weir "github.com/weir-agent/weir/clients/go"
	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
	"github.com/weir-agent/weir/internal/test/launchtest"
)

// fileSystem is a type of file system that can be created in an image file.
type fileSystem struct {
	name    string
	mkfs    []string // the command, without the image path
	options string   // mount options
}

var fileSystems = []fileSystem{
	{"ext4", []string{"mkfs.ext4", "-q"}, "loop"},
	{"xfs", []string{"mkfs.xfs", "-q"}, "loop"},
	{"btrfs", []string{"mkfs.btrfs", "-q"}, "loop"},
	{"btrfs_compressed", []string{"mkfs.btrfs", "-q"}, "loop,compress-force=zstd"},
}

// mount creates and mounts a file system of size bytes, and returns the mount point.
func (f fileSystem) mount(t testing.TB, size int64) string {
	t.Helper()
	if os.Geteuid() != 0 {
		launchtest.Missing(t, errors.New("only root can mount an image"))
	}
	image, at := filepath.Join(t.TempDir(), "image"), t.TempDir()
	if err := errors.Join(os.WriteFile(image, nil, 0o600), os.Truncate(image, size)); err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{append(f.mkfs, image), {"mount", "-o", f.options, image, at}} {
		if out, err := exec.Command(args[0], args[1:]...).CombinedOutput(); err != nil {
			launchtest.Missing(t, fmt.Errorf("%v: %w\n%s", args, err, out))
		}
	}
	t.Cleanup(func() {
		if err := syscall.Unmount(at, 0); err != nil {
			t.Errorf("unmount %s: %v", at, err)
		}
	})
	return at
}

// noise returns n incompressible bytes.
func noise(n int) []byte {
	b := make([]byte, n)
	rand.NewChaCha8([32]byte{byte(payloads.Add(1))}).Read(b) // it never fails
	return b
}

// fill writes to a file until the disk is full.
func fill(t *testing.T, name string) {
	t.Helper()
	f, err := os.Create(name)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for size := 1 << 20; size >= 4096; {
		if _, err := f.Write(noise(size)); errors.Is(err, syscall.ENOSPC) {
			size /= 2
		} else if err != nil {
			t.Fatal(err)
		}
	}
	if err := f.Sync(); err != nil && !errors.Is(err, syscall.ENOSPC) {
		t.Fatal(err)
	}
}

// pushLarge pushes 256 KiB records until one is refused or the given number is acked.
func (r *rig) pushLarge(c *weir.Client, most int) (acked int) {
	for ; acked < most; acked++ {
		payload := append(fmt.Appendf(nil, "large %d ", payloads.Add(1)), noise(256<<10)...)
		r.sent.Send(string(payload))
		if err := c.Push(r.t.Context(), weir.Durable, payload); err != nil {
			return acked
		}
		r.ack(string(payload), r.faulty.Load())
	}
	return acked
}

// The endpoint is down until weir and another program have filled the disk. weir is killed and
// restarted, and the endpoint comes back. Nothing is lost, and weir resumes accepting records even
// though the other program's file remains.
func TestFullDiskRecoversOnceTheEndpointIsBack(t *testing.T) {
	for _, fsys := range fileSystems {
		t.Run(fsys.name, func(t *testing.T) {
			at := fsys.mount(t, 320<<20)
			r := newRig(t, filepath.Join(at, "data"), "WEIR_WAB_SEGMENT_BYTES=4MiB", "WEIR_WAB_MAX_BYTES=1GiB")
			r.Start()
			c := weir.New(weir.Options{Path: r.Socket})
			defer c.Close()
			r.pushLarge(c, 200)
			fill(t, filepath.Join(at, "other"))
			r.faulty.Store(true)
			r.pushLarge(c, 1<<30)
			r.End(syscall.SIGKILL)
			r.Start() // startup needs no free space
			r.drain()
			limit := time.Now().Add(weirtest.WaitTimeout)
			for r.pushLarge(c, 1) == 0 {
				if time.Now().After(limit) {
					st, _ := r.Admin.Status(t.Context())
					t.Fatalf("hang: pushes are refused %v after all was delivered: %q\n%s",
						weirtest.WaitTimeout, st.NotReady, r.Log)
				}
			}
			r.pushLarge(c, 100)
			r.drain()
			r.verify("full " + fsys.name + ", then the endpoint is back")
			if code := r.stop(); code != 0 {
				t.Errorf("exit status %d\n%s", code, r.Log)
			}
		})
	}
}

// leaveFree allocates a file that takes all but n bytes of the free space.
func leaveFree(t *testing.T, dir string, n int64) {
	t.Helper()
	var st syscall.Statfs_t
	f, err := os.Create(filepath.Join(dir, "ballast"))
	if err = errors.Join(err, syscall.Statfs(dir, &st)); err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if err := syscall.Fallocate(int(f.Fd()), 0, 0, int64(st.Bavail)*int64(st.Bsize)-n); err != nil {
		t.Fatal(err)
	}
}

// More than the free space passes through weir, and then another program takes what is left.
func TestRetentionGivesWayOnAFullDisk(t *testing.T) {
	for _, fsys := range fileSystems {
		t.Run(fsys.name, func(t *testing.T) {
			at := fsys.mount(t, 320<<20)
			leaveFree(t, at, 64<<20)
			r := newRig(t, filepath.Join(at, "data"), "WEIR_WAB_SEGMENT_BYTES=1MiB", "WEIR_WAB_MAX_BYTES=1GiB",
				"WEIR_WAB_MIN_FREE_BYTES=8MiB", "WEIR_WAB_RETENTION=24h")
			r.Start()
			c := weir.New(weir.Options{Path: r.Socket})
			defer c.Close()
			push := func(rounds int) {
				for range rounds {
					if acked := r.pushLarge(c, 20); acked < 20 {
						t.Fatalf("push %d was refused\n%s", acked+1, r.Log)
					}
					r.drain()
				}
			}
			push(14)
			r.End(syscall.SIGKILL)
			fill(t, filepath.Join(at, "other"))
			r.Start()
			push(2)
			r.verify("full " + fsys.name + " with retention")
		})
	}
}
