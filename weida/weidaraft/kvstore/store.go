package main

import (
	"encoding/json"
	"errors"
	"io"
	"maps"
	"net/http"

	"github.com/hashicorp/raft"
)

// command is an entry of the Raft log. Reads go through the log too, so they never return a stale value.
type command struct {
	Method string
	Key    string
	Value  []byte
}

var errNoKey = errors.New("no such key")

// store is the replicated state machine. Raft calls it from one goroutine, so it needs no lock.
type store map[string][]byte

// Apply returns an error, the value that was read, or nil.
func (s store) Apply(entry *raft.Log) any {
	var c command
	if err := json.Unmarshal(entry.Data, &c); err != nil {
		return err
	}
	if c.Method == http.MethodPut {
		s[c.Key] = c.Value
		return nil
	}
	if value, found := s[c.Key]; found {
		return value
	}
	return errNoKey
}

func (s store) Snapshot() (raft.FSMSnapshot, error) { return snapshot(maps.Clone(s)), nil }

func (s store) Restore(from io.ReadCloser) error {
	clear(s)
	return json.NewDecoder(from).Decode(&s)
}

type snapshot map[string][]byte

func (s snapshot) Persist(to raft.SnapshotSink) error {
	if err := json.NewEncoder(to).Encode(s); err != nil {
		return errors.Join(err, to.Cancel())
	}
	return to.Close()
}

func (snapshot) Release() {}
