package service

import (
	"context"
	"fmt"
	"net"
	"os"
	"strconv"
	"time"
)

// Notifier reports the daemon's state to the service manager through systemd's NOTIFY_SOCKET. It
// does nothing if that variable is not set.
type Notifier struct {
	path     string
	interval time.Duration // interval between watchdog pings; 0 if there is no watchdog
}

// pingsPerPeriod is the number of pings sent in each watchdog period.
const pingsPerPeriod = 3

// NewNotifier returns the notifier for this process.
func NewNotifier() Notifier {
	n := Notifier{path: os.Getenv("NOTIFY_SOCKET")}
	if us, err := strconv.ParseInt(os.Getenv("WATCHDOG_USEC"), 10, 64); err == nil && us > 0 {
		if pid := os.Getenv("WATCHDOG_PID"); pid == "" || pid == strconv.Itoa(os.Getpid()) {
			n.interval = time.Duration(us) * time.Microsecond / pingsPerPeriod
		}
	}
	return n
}

// Send reports a state, like "READY=1".
func (n Notifier) Send(state string) error {
	if n.path == "" {
		return nil
	}
	conn, err := net.DialUnix("unixgram", nil, &net.UnixAddr{Name: n.path, Net: "unixgram"})
	if err != nil {
		return fmt.Errorf("notify the service manager: %w", err)
	}
	defer conn.Close()
	if _, err := conn.Write([]byte(state)); err != nil {
		return fmt.Errorf("notify the service manager: %w", err)
	}
	return nil
}

// Watchdog pings the service manager until ctx is done. It calls alive before each ping. alive must
// query every part of the daemon, so that a stuck part stops the pings. If it returns false, that ping is left out.
func (n Notifier) Watchdog(ctx context.Context, alive func() bool, failed func(error)) {
	if n.path == "" || n.interval == 0 {
		return
	}
	tick := time.NewTicker(n.interval)
	defer tick.Stop()
	for {
		if alive() {
			if err := n.Send("WATCHDOG=1"); err != nil {
				failed(err)
			}
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
	}
}
