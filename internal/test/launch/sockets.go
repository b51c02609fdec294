package launch

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"runtime"
	"syscall"
)

// Listens reports whether an address accepts connections.
func Listens(network, address string) bool {
	conn, err := net.Dial(network, address)
	if err != nil {
		return false
	}
	conn.Close()
	return true
}

// FreeAddress returns a loopback address that is free at the moment, for both TCP and UDP. Tests
// use package testaddr instead, which also keeps other tests off the address.
func FreeAddress() (string, error) {
	defer HoldForks()()
	for {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			return "", err
		}
		u, err := net.ListenPacket("udp", l.Addr().String())
		_ = l.Close() // only reserved the port
		if err == nil {
			return l.Addr().String(), u.Close()
		}
	}
}

// HoldForks keeps this process from starting a child until release is called. A child has a copy of each socket for
// a moment, so a port that was only tried would seem to have a server, and the real one could not bind it.
func HoldForks() (release func()) {
	if runtime.GOOS != "linux" { // there, package net may take the lock itself
		return func() {}
	}
	// Package os tests pidfd support once, with a child that it clones without the lock. FindProcess waits for that.
	if self, err := os.FindProcess(os.Getpid()); err == nil {
		_ = self.Release() // it cannot fail on Linux
	}
	syscall.ForkLock.RLock()
	return syscall.ForkLock.RUnlock
}

// Admin is the path of the admin socket of weir or of a broker.
type Admin string

// Client returns an HTTP client that sends every request to the socket, on a new connection.
func (a Admin) Client() *http.Client {
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", string(a))
	}
	return &http.Client{Timeout: Timeout, Transport: &http.Transport{DisableKeepAlives: true, DialContext: dial}}
}

// Call sends a request without a body, and decodes the JSON of the response into reply unless that
// is nil. Any status but 200 is an error.
func (a Admin) Call(ctx context.Context, method, path string, reply any) error {
	req, err := http.NewRequestWithContext(ctx, method, "http://localhost"+path, nil)
	if err != nil {
		return err
	}
	resp, err := a.Client().Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s %s on %s: %s", method, path, a, resp.Status)
	}
	if reply == nil {
		return nil
	}
	return json.NewDecoder(resp.Body).Decode(reply)
}

// Status fetches the status of a weir.
func (a Admin) Status(ctx context.Context) (st Status, err error) {
	err = a.Call(ctx, http.MethodGet, "/api/v1/status", &st)
	return st, err
}

// Status is the part of weir's status that tests and benchmarks watch. It does not share the
// daemon's types, because it also reads the status of other releases.
type Status struct {
	Ready        bool     `json:"ready"`
	NotReady     []string `json:"not_ready"`
	Warnings     []string `json:"warnings"`
	Backlog      int64    `json:"backlog_records"`
	BacklogBytes int64    `json:"backlog_bytes"`
	OldestS      float64  `json:"oldest_age_seconds"`
	Shards       []struct {
		Found    int64 `json:"found_records"`
		Appended int64 `json:"appended_records"`
		Syncs    int64 `json:"syncs"`
		Drain    struct {
			State        string `json:"state"`
			LastError    string `json:"last_error"`
			Delivered    int64  `json:"delivered_records"`
			DeadLettered int64  `json:"dead_lettered_records"`
			Expired      int64  `json:"expired_records"`
		} `json:"drain"`
	} `json:"shards"`
	Dead struct {
		Records int64 `json:"records"`
		Parked  int64 `json:"parked"`
	} `json:"dead_letters"`
	Quarantine struct {
		Lost    int64 `json:"lost_records"`
		Damaged int64 `json:"damaged"`
	} `json:"quarantine"`
}

// Settled reports whether weir has nothing left to try: no record is in the log or parked.
func (st Status) Settled() bool { return st.Backlog == 0 && st.Dead.Parked == 0 }
