package zeromq

import (
	"context"
	_ "embed" // for source
	"fmt"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

//go:embed libzmq/main.c
var source string

// Libzmq is the path of a C program that uses libzmq.
type Libzmq string

// BuildLibzmq compiles the program into dir.
func BuildLibzmq(ctx context.Context, dir string) (Libzmq, error) {
	program := filepath.Join(dir, "libzmq")
	cc := exec.CommandContext(ctx, "cc", "-O2", "-pthread", "-o", program, "-x", "c", "-", "-lzmq")
	cc.Stdin = strings.NewReader(source)
	if out, err := cc.CombinedOutput(); err != nil {
		return "", fmt.Errorf("compile against libzmq, which .ci/install zeromq installs: %w\n%s", err, out)
	}
	return Libzmq(program), nil
}

// Version returns the version of libzmq.
func (l Libzmq) Version(ctx context.Context) (string, error) {
	return l.run(ctx, "version")
}

// Measure returns the time that libzmq takes.
func (l Libzmq) Measure(ctx context.Context, c Case) (time.Duration, error) {
	pattern := "push"
	if c.IsRequest {
		pattern = "req"
	}
	nanoseconds, err := l.run(ctx, pattern, strconv.Itoa(c.Bytes), strconv.Itoa(c.Count))
	if err != nil {
		return 0, err
	}
	return time.ParseDuration(nanoseconds + "ns")
}

func (l Libzmq) run(ctx context.Context, args ...string) (string, error) {
	out, err := exec.CommandContext(ctx, string(l), args...).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("run libzmq: %w: %s", err, out)
	}
	return strings.TrimSpace(string(out)), nil
}
