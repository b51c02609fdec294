package launchtest

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
)

// Host is a network namespace with one link, the device eth0.
type Host struct {
	// Address is the IPv4 address of eth0.
	Address string

	t    testing.TB
	name string
}

var hosts atomic.Int64

// TwoHosts returns two new namespaces that can reach only each other. It needs root on Linux.
func TwoHosts(t testing.TB) (a, b Host) {
	t.Helper()
	_, err := exec.LookPath("ip")
	if err == nil && os.Geteuid() != 0 {
		err = errors.New("network namespaces need root")
	}
	Missing(t, err)
	ip := func(format string, args ...any) {
		t.Helper()
		if err := run("", "ip", strings.Fields(fmt.Sprintf(format, args...))...); err != nil {
			t.Fatal(err)
		}
	}
	pair := [2]Host{{Address: "10.212.0.1"}, {Address: "10.212.0.2"}}
	for i := range pair {
		pair[i].t, pair[i].name = t, fmt.Sprintf("weir-test-%d-%d", os.Getpid(), hosts.Add(1))
		ip("netns add %s", pair[i].name)
		t.Cleanup(func() { ip("netns delete %s", pair[i].name) })
	}
	ip("link add eth0 netns %s type veth peer name eth0 netns %s", pair[0].name, pair[1].name)
	for _, h := range pair {
		ip("-n %s addr add %s/24 dev eth0", h.name, h.Address)
		ip("-n %s link set eth0 up", h.name)
	}
	return pair[0], pair[1]
}

// Program returns the path of a script that runs program on h.
func (h Host) Program(program string) string {
	h.t.Helper()
	path := filepath.Join(h.t.TempDir(), filepath.Base(program))
	// Unlike ip netns exec, nsenter does not copy the mounts, which would keep other tests' disks busy.
	script := fmt.Sprintf("#!/bin/sh\nexec nsenter --net=/run/netns/%s '%s' \"$@\"\n", h.name, program)
	// A child writes it: a process that this one forks meanwhile would keep the file busy.
	if err := run("", "sh", "-c", `printf %s "$0" >"$1" && chmod +x "$1"`, script, path); err != nil {
		h.t.Fatal(err)
	}
	return path
}

// Run runs a command, whose words are separated by spaces, on h.
func (h Host) Run(command string) error {
	return run("", "nsenter", append([]string{"--net=/run/netns/" + h.name}, strings.Fields(command)...)...)
}
