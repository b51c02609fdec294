package chaos

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
)

// The broker's port and the addresses on its two links, when network namespaces are used.
const (
	port         = "7443"
	toWeirAddr   = "10.211.1.2"
	toConsumers  = "10.211.2.2"
	weirAddr     = "10.211.1.1"
	consumerAddr = "10.211.2.1"
)

// link is a veth pair between the broker's network namespace and another one.
type link struct {
	name string // device name at both ends
	ns   string // namespace in which the link is taken down
}

// network is three namespaces, with the broker's between weir's and the consumers'. The zero value
// means that everything runs on loopback.
type network struct {
	weir, broker, consumers string
	links                   []link
}

// newNetwork creates the namespaces, or returns the reason for skipping them.
func newNetwork(ctx context.Context) (n *network, skipped string, err error) {
	if os.Geteuid() != 0 {
		return &network{}, "cut links (they need root)", nil
	}
	if _, err := exec.LookPath("ip"); err != nil {
		return &network{}, "cut links (they need the ip command)", nil
	}
	name := func(what string) string { return fmt.Sprintf("weir-chaos-%d-%s", os.Getpid(), what) }
	n = &network{weir: name("weir"), broker: name("broker"), consumers: name("consumers")}
	n.links = []link{{"weir0", n.broker}, {"cons0", n.broker}}
	steps := []string{
		"netns add " + n.weir, "netns add " + n.broker, "netns add " + n.consumers,
		"link add weir0 netns " + n.weir + " type veth peer name weir0 netns " + n.broker,
		"link add cons0 netns " + n.consumers + " type veth peer name cons0 netns " + n.broker,
	}
	for _, end := range []struct{ ns, device, addr string }{
		{n.weir, "weir0", weirAddr}, {n.broker, "weir0", toWeirAddr}, {
			n.consumers, "cons0",
			consumerAddr,
		}, {n.broker, "cons0", toConsumers},
	} {
		steps = append(steps,
			"-n "+end.ns+" addr add "+end.addr+"/24 dev "+end.device,
			"-n "+end.ns+" link set "+end.device+" up", "-n "+end.ns+" link set lo up")
	}
	for _, step := range steps {
		if err := ip(ctx, step); err != nil {
			return nil, "", errors.Join(err, n.close())
		}
	}
	return n, "", nil
}

// ip runs ip(8).
func ip(ctx context.Context, args string) error {
	if out, err := exec.CommandContext(ctx, "ip", strings.Fields(args)...).CombinedOutput(); err != nil {
		return fmt.Errorf("chaos: ip %s: %w: %s", args, err, out)
	}
	return nil
}

// wrapper returns the command prefix that runs a program in namespace ns.
func wrapper(ns string) []string {
	if ns == "" {
		return nil
	}
	return []string{"ip", "netns", "exec", ns}
}

// cut takes the link down or brings it back up.
func (l link) cut(ctx context.Context, down bool) error {
	state := "up"
	if down {
		state = "down"
	}
	return ip(ctx, "-n "+l.ns+" link set "+l.name+" "+state)
}

// close removes any namespaces that were created.
func (n *network) close() error {
	var errs []error
	for _, ns := range []string{n.weir, n.broker, n.consumers} {
		if _, err := os.Stat("/run/netns/" + ns); ns != "" && err == nil {
			errs = append(errs, ip(context.Background(), "netns del "+ns))
		}
	}
	return errors.Join(errs...)
}
