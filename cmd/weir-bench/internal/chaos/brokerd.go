package chaos

import (
	"net/url"
	"path/filepath"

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
retry_delay = "10ms"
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

// openStore opens a queue's store. The broker must have exited.
func openStore(dataDir, path string) (*wabstore.Store, error) {
	dir := filepath.Join(dataDir, "queues", url.PathEscape(path))
	return wabstore.Open(dir, wabstore.Options{Log: wab.Options{MaxBytes: queueDisk, MinFreeBytes: -1}})
}
