package launch

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// Node is a weir or a broker of a fleet. It has a directory to itself, and can be started again and again.
type Node struct {
	*Process // the latest run
	Program  string
	// Data is its data directory.
	Data string
	// Env adds to the environment of its commands.
	Env []string

	config string   // the file
	run    []string // the command that runs it
}

// NewWeir prepares a weir in dir, which it creates. settings are sections other than wab and admin.
func NewWeir(program, dir, settings string) (*Node, error) {
	n := &Node{Program: program, Data: filepath.Join(dir, "d"), run: []string{"run"}}
	return n, n.configure(dir, fmt.Sprintf("[wab]\ndir = %q\n%s", n.Data, settings))
}

// NewBroker prepares a broker that listens on a UDP address, and has the queue /records, which anybody may use.
// queue has further settings of that queue.
func NewBroker(program, dir, listen string, queue ...string) (*Node, error) {
	n := &Node{Program: program, Data: filepath.Join(dir, "d"), run: []string{"broker", "run"}}
	const settings = "[broker]\ndata_dir = %q\nlisten = [%q]\n[trust]\nanybody = true\n[[queue]]\npath = '/records'\n"
	return n, n.configure(dir, fmt.Sprintf(settings, n.Data, listen)+strings.Join(queue, ""))
}

// HubSettings returns the source of a hub that listens on a UDP address for anybody.
func HubSettings(listen string) string {
	return fmt.Sprintf("[source.weida]\nlisten = [%q]\nanybody = true\n", listen)
}

// ConsumerSettings returns the source of a hub that consumes a queue.
func ConsumerSettings(url string) string { return fmt.Sprintf("[source.weida]\nurl = %q\n", url) }

// EdgeSettings returns the sink of a weir that sends to a hub or a queue.
func EdgeSettings(url string) string {
	return fmt.Sprintf("[sink]\ntype = 'weida'\n[sink.weida]\nurl = %q\n", url)
}

func (n *Node) configure(dir, settings string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	n.config = filepath.Join(dir, "config.toml")
	return os.WriteFile(n.config, []byte("[admin]\nlisten = ''\n"+settings), 0o600)
}

// Command returns a command of the node's program, with its configuration.
func (n *Node) Command(args ...string) *exec.Cmd {
	cmd := exec.Command(n.Program, slices.Concat(args, []string{"--config", n.config})...)
	cmd.Env = append(os.Environ(), n.Env...)
	return cmd
}

// Run runs a command with that input, and returns its output.
func (n *Node) Run(input []byte, args ...string) (string, error) {
	cmd := n.Command(args...)
	cmd.Stdin = bytes.NewReader(input)
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s: %w: %s", strings.Join(args, " "), err, out)
	}
	return string(out), err
}

// Admin returns the node's admin socket.
func (n *Node) Admin() Admin { return Admin(filepath.Join(n.Data, "admin.sock")) }

// Socket returns the path of a weir's socket for producers.
func (n *Node) Socket() string { return filepath.Join(n.Data, "weir.sock") }

// Start starts the node, and waits until it answers.
func (n *Node) Start() error {
	p, err := StartLogged(n.Command(n.run...), filepath.Join(filepath.Dir(n.config), "log"))
	if err != nil {
		return err
	}
	n.Process = p
	return p.Await("the start", Poll, Timeout, func() bool {
		return n.Admin().Call(context.Background(), http.MethodGet, "/healthz", nil) == nil
	})
}

// Crash kills the node, and starts it again.
func (n *Node) Crash() error {
	if err := n.Kill(); err != nil {
		return fmt.Errorf("%w\n%s", err, n.Log)
	}
	return n.Start()
}

// Close kills the node, if it runs.
func (n *Node) Close() {
	if n.Process != nil {
		n.End(os.Kill)
	}
}

// URL returns the address that a running hub or broker has announced.
func (n *Node) URL() (string, error) {
	const scheme = "weida://"
	rest, err := n.AwaitLine(n.Log, scheme)
	address, _, _ := strings.Cut(rest, " ")
	return scheme + address, err
}
