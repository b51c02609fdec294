package weidaraft

import (
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/weir-agent/weir/weida"
)

// Server describes the node with the given key as a voter. Its ID is the key's fingerprint, which that node
// must use as its raft.Config.LocalID. Its address is "FINGERPRINT@host:port".
func Server(key weida.Fingerprint, hostPort string) raft.Server {
	// Raft remembers whom it voted for by address, so the address must be tied to the key as well.
	return raft.Server{
		Suffrage: raft.Voter,
		ID:       raft.ServerID(key.String()),
		Address:  raft.ServerAddress(key.String() + "@" + hostPort),
	}
}

func parseAddress(address raft.ServerAddress) (weida.Address, error) {
	parsed, err := weida.ParseAddress("weida://" + string(address) + "/")
	if err != nil || !parsed.Pinned || parsed.Path != "/" {
		return parsed, fmt.Errorf("the address %.400q is not FINGERPRINT@host:port; use weidaraft.Server", address)
	}
	return parsed, nil
}
