package weidaraft

import (
	"context"
	"io"
	"sync"

	"github.com/hashicorp/raft"
)

// group is the transport of one Raft group on one node.
type group struct {
	node *Node
	name string
	rpcs chan raft.RPC

	ctx    context.Context // canceled by Close
	cancel context.CancelCauseFunc

	heartbeatMu sync.RWMutex // read-locked while onHeartbeat runs
	onHeartbeat func(raft.RPC)
}

var (
	_ raft.WithPreVote = (*group)(nil)
	_ raft.WithClose   = (*group)(nil)
)

func (g *group) Consumer() <-chan raft.RPC { return g.rpcs }

func (g *group) LocalAddr() raft.ServerAddress {
	return Server(g.node.identity.Fingerprint(), g.node.options.Advertise).Address
}

func (g *group) EncodePeer(_ raft.ServerID, address raft.ServerAddress) []byte {
	return []byte(address)
}

func (g *group) DecodePeer(encoded []byte) raft.ServerAddress { return raft.ServerAddress(encoded) }

// AppendEntriesPipeline declines, because streams are not ordered among themselves. Raft then sends one
// batch at a time to each follower.
func (g *group) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

// AppendEntries splits a batch that exceeds MaxRPCBytes. Raft limits batches by count only, and would retry
// an oversized batch forever.
func (g *group) AppendEntries(id raft.ServerID, target raft.ServerAddress, request *raft.AppendEntriesRequest,
	response *raft.AppendEntriesResponse,
) error {
	rest := *request
	for {
		count := entriesThatFit(rest.Entries, g.node.options.MaxRPCBytes)
		if count == len(rest.Entries) {
			return g.call(id, target, outgoing{kind: kindAppendEntries, request: &rest, response: response})
		}
		last := rest.Entries[count-1]
		part := rest
		part.Entries = rest.Entries[:count]
		// The follower may hold conflicting entries after this part, which it must not commit.
		part.LeaderCommitIndex = min(rest.LeaderCommitIndex, last.Index)
		err := g.call(id, target, outgoing{kind: kindAppendEntries, request: &part, response: response})
		if err != nil || !response.Success {
			return err
		}
		rest.Entries = rest.Entries[count:]
		rest.PrevLogEntry = last.Index
		rest.PrevLogTerm = last.Term
	}
}

// entriesThatFit returns how many of the entries go into the next RPC. The first always does.
func entriesThatFit(entries []*raft.Log, limit int) int {
	free := limit - requestOverhead
	for i, entry := range entries {
		free -= entryBytes(entry)
		if free < 0 {
			return max(i, 1)
		}
	}
	return len(entries)
}

func (g *group) RequestVote(id raft.ServerID, target raft.ServerAddress, request *raft.RequestVoteRequest,
	response *raft.RequestVoteResponse,
) error {
	return g.call(id, target, outgoing{kind: kindRequestVote, request: request, response: response})
}

func (g *group) RequestPreVote(id raft.ServerID, target raft.ServerAddress, request *raft.RequestPreVoteRequest,
	response *raft.RequestPreVoteResponse,
) error {
	return g.call(id, target, outgoing{kind: kindRequestPreVote, request: request, response: response})
}

func (g *group) TimeoutNow(id raft.ServerID, target raft.ServerAddress, request *raft.TimeoutNowRequest,
	response *raft.TimeoutNowResponse,
) error {
	return g.call(id, target, outgoing{kind: kindTimeoutNow, request: request, response: response})
}

func (g *group) InstallSnapshot(id raft.ServerID, target raft.ServerAddress, request *raft.InstallSnapshotRequest,
	response *raft.InstallSnapshotResponse, data io.Reader,
) error {
	return g.call(id, target, outgoing{
		kind: kindInstallSnapshot, request: request, response: response, snapshot: data, snapshotBytes: request.Size,
	})
}

func (g *group) SetHeartbeatHandler(handle func(raft.RPC)) {
	g.heartbeatMu.Lock()
	defer g.heartbeatMu.Unlock()
	g.onHeartbeat = handle
}

// handleHeartbeat passes a heartbeat to its handler, and reports whether it did. That bypasses Raft's main
// loop, which may be writing to disk or reading a snapshot, so the RPC must not refer to the log at all.
func (g *group) handleHeartbeat(rpc raft.RPC) bool {
	request, ok := rpc.Command.(*raft.AppendEntriesRequest)
	if !ok {
		return false
	}
	touchesLog := len(request.Entries) > 0 || request.PrevLogEntry > 0 || request.LeaderCommitIndex > 0
	if touchesLog {
		return false
	}
	g.heartbeatMu.RLock()
	defer g.heartbeatMu.RUnlock()
	if g.onHeartbeat == nil {
		return false
	}
	g.onHeartbeat(rpc)
	return true
}

// Close waits for running heartbeats, because they may write to stores that the caller closes next.
func (g *group) Close() error {
	g.cancel(raft.ErrTransportShutdown)
	g.SetHeartbeatHandler(nil)
	n := g.node
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.groups[g.name] == g {
		delete(n.groups, g.name)
	}
	return nil
}
