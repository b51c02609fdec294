package chaos

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"path/filepath"
	"strings"

	"github.com/weir-agent/weir/cmd/weir-bench/internal/proc"
	"github.com/weir-agent/weir/internal/launch"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/weida/broker/wabstore"
)

// The paths of the broker's queues.
const (
	orders = "/orders"
	dead   = "/dead"
)

// brokerConfig uses short timeouts and small queues, so that they sometimes fill up and their logs
// are compacted often.
const brokerConfig = `[broker]
data_dir = %[1]q
listen = [%[2]q]
socket = "none"
idle_timeout = "2s"
min_free_bytes = 0
shutdown_timeout = "2s"
[trust]
anybody = true
[[queue]]
path = "/orders"
max_bytes = "4MiB"
max_disk_bytes = "%[3]dB"
max_attempts = 8
dead_letter = "/dead"
[[queue]]
path = "/dead"
max_bytes = "4MiB"
max_disk_bytes = "%[3]dB"
[admin]
listen = ""
[log]
level = "error"
`

// queueDisk limits a queue's log to well below the size of its file system.
const queueDisk = 24 << 20

// brokerd is a weida broker process. It is not safe for concurrent use.
type brokerd struct {
	*launch.Process
	pin   string // sha256:…
	admin launch.Admin
}

// startBroker runs the weida binary as a broker, under the wrapper command if there is one.
func startBroker(ctx context.Context, wrapper []string, weida, config, dataDir string, errOut io.Writer) (*brokerd,
	error,
) {
	p, address, err := proc.StartBroker(ctx, wrapper, errOut, weida, config)
	if err != nil {
		return nil, err
	}
	pin, _, _ := strings.Cut(strings.TrimPrefix(address, "weida://"), "@")
	return &brokerd{p, pin, launch.Admin(filepath.Join(dataDir, "admin.sock"))}, nil
}

// urlAt returns the URL of the orders queue, given the broker's host:port.
func (b *brokerd) urlAt(addr string) string { return "weida://" + b.pin + "@" + addr + orders }

// queueStats is part of a queue's state in the admin API.
type queueStats struct {
	Path     string `json:"path"`
	Messages int    `json:"messages"`
	Repeats  uint64 `json:"repeats"`
}

// stats fetches the state of the orders queue.
func (b *brokerd) stats(ctx context.Context) (st queueStats, err error) {
	var all struct {
		Queues []queueStats `json:"queues"`
	}
	if err := b.admin.Call(ctx, http.MethodGet, "/api/v1/queues", &all); err != nil {
		return st, fmt.Errorf("chaos: query the broker: %w", err)
	}
	for _, q := range all.Queues {
		if q.Path == orders {
			return q, nil
		}
	}
	return st, errors.New("chaos: the broker does not list the orders queue")
}

// openStore opens a queue's store. The broker must have exited.
func openStore(dataDir, path string) (*wabstore.Store, error) {
	dir := filepath.Join(dataDir, "queues", url.PathEscape(path))
	return wabstore.Open(dir, wabstore.Options{Log: wab.Options{MaxBytes: queueDisk, MinFreeBytes: -1}})
}
