package weidaraft

import (
	"bytes"
	"fmt"

	"github.com/hashicorp/raft"
)

// maxConfigurationBytes has room for hundreds of servers, and bounds the recursion of Raft's decoder.
const maxConfigurationBytes = 64 << 10

// checkRequest refuses a request that names another sender, or whose contents would make Raft panic.
func (p *peer) checkRequest(request raft.WithRPCHeader) error {
	header := request.GetRPCHeader()
	if err := p.checkSender(header); err != nil {
		return err
	}
	if second := secondAddress(request); len(second) > 0 && !bytes.Equal(second, header.Addr) {
		return fmt.Errorf("%s claims the address %.400q besides its own", p.id, second)
	}
	switch r := request.(type) {
	case *raft.AppendEntriesRequest:
		return checkEntries(r)
	case *raft.InstallSnapshotRequest:
		if r.SnapshotVersion > 0 {
			return checkConfiguration(r.Configuration)
		}
	}
	return nil
}

// checkSender compares the sender that a header names with the key that the peer has proved.
func (p *peer) checkSender(header raft.RPCHeader) error {
	if string(header.ID) != p.id {
		return fmt.Errorf("%s claims the server ID %.100q; set raft.Config.LocalID to the node's fingerprint",
			p.id, header.ID)
	}
	address, err := parseAddress(raft.ServerAddress(header.Addr))
	if err != nil {
		return err
	}
	if address.Pin != p.key {
		return fmt.Errorf("%s claims the address %q, which has another key", p.id, header.Addr)
	}
	return nil
}

func checkEntries(request *raft.AppendEntriesRequest) error {
	previous := request.PrevLogEntry
	for _, entry := range request.Entries {
		switch {
		case entry.Index != previous+1:
			return fmt.Errorf("%w: entry %d follows entry %d", errMalformed, entry.Index, previous)
		case entry.Type > raft.LogConfiguration:
			return fmt.Errorf("%w: entry %d has the unknown type %d", errMalformed, entry.Index, entry.Type)
		case entry.Type == raft.LogConfiguration:
			if err := checkConfiguration(entry.Data); err != nil {
				return err
			}
		}
		previous = entry.Index
	}
	return nil
}

// checkConfiguration runs Raft's decoder, which reports invalid input only by a panic. Raft would store the
// entry first, and then panic again at every start.
func checkConfiguration(encoded []byte) (err error) {
	if len(encoded) > maxConfigurationBytes {
		return fmt.Errorf("a configuration has %d bytes, and the limit is %d", len(encoded), maxConfigurationBytes)
	}
	defer func() {
		if reason := recover(); reason != nil {
			err = fmt.Errorf("%w: %v", errMalformed, reason)
		}
	}()
	raft.DecodeConfiguration(encoded)
	return nil
}
