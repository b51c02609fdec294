//go:build linux

// Package testclock builds programs whose wall clock a test can set.
package testclock

import (
	endian "encoding/binary"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/internal/test/launchtest"
)

// clockSource is added to the program's time package. It shifts the wall clock by the number of
// seconds in a file and leaves the monotonic clock alone, just like setting the system clock.
const clockSource = `package time

import (
	"syscall"
	"unsafe"
)

// wall is the mapped file: Now must not make a system call.
var wall = mapWall()

func mapWall() []byte {
	name, ok := syscall.Getenv("WALL_CLOCK_OFFSET")
	if !ok {
		return make([]byte, 8)
	}
	fd, err := syscall.Open(name, syscall.O_RDONLY|syscall.O_CLOEXEC, 0)
	if err != nil {
		panic("time: " + name + ": " + err.Error())
	}
	b, err := syscall.Mmap(fd, 0, 8, syscall.PROT_READ, syscall.MAP_SHARED)
	if err != nil {
		panic("time: " + name + ": " + err.Error())
	}
	return b
}

func wallOffset() int64 {
	if wall == nil { // before the variables of the package are set
		return 0
	}
	return *(*int64)(unsafe.Pointer(&wall[0]))
}
`

// Build is like launchtest.Build, for a program whose wall clock a Clock controls.
func Build(t testing.TB, pkg string, flags ...string) string {
	t.Helper()
	root, err := exec.Command("go", "env", "GOROOT").Output()
	if err != nil {
		t.Fatal(err)
	}
	source := filepath.Join(strings.TrimSpace(string(root)), "src", "time", "time.go")
	text, err := os.ReadFile(source)
	if err != nil {
		t.Fatal(err)
	}
	const read = "sec, nsec, mono := runtimeNow()\n"
	if n := strings.Count(string(text), read); n != 1 {
		t.Fatalf("%s reads the clock in %d places, want 1: change this package", source, n)
	}
	return launchtest.BuildPatched(t, pkg, map[string]string{
		source: strings.Replace(string(text), read, read+"\tsec += wallOffset()\n", 1),
		filepath.Join(filepath.Dir(source), "wall.go"): clockSource,
	}, flags...)
}

// Clock is the wall clock of programs that have Env in their environment.
type Clock struct {
	t    testing.TB
	file string
}

// New returns a clock set to the real time.
func New(t testing.TB) Clock {
	c := Clock{t, filepath.Join(t.TempDir(), "offset")}
	c.Set(0)
	return c
}

// Env returns the environment entry that makes a program use c.
func (c Clock) Env() string { return "WALL_CLOCK_OFFSET=" + c.file }

// Set sets the clock's offset from the real time.
func (c Clock) Set(offset time.Duration) {
	c.t.Helper()
	f, err := os.OpenFile(c.file, os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		c.t.Fatal(err)
	}
	defer f.Close()
	if _, err := f.WriteAt(endian.NativeEndian.AppendUint64(nil, uint64(offset/time.Second)), 0); err != nil {
		c.t.Fatal(err)
	}
}
