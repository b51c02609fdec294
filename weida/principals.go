package weida

import (
	"errors"
	"slices"

	"github.com/weir-agent/weir/weida/internal/localtransport"
	"github.com/weir-agent/weir/weida/internal/message"
)

// LocalPrincipals lists who may connect to a Unix socket. Nobody else may, not even the socket's owner or root.
type LocalPrincipals struct {
	// UIDs are compared with the peer's effective user id.
	UIDs []uint32
	// GIDs are compared with the peer's effective group id. Its supplementary groups do not count.
	GIDs []uint32
}

// BindUnixFor is like BindUnix, but accepts the listed principals instead of the current user. The socket has mode
// 0666, and the binding checks the kernel's credentials of each connection before it reads anything. The peers need
// search permission on the socket's directory.
func (l *Listener) BindUnixFor(path string, accepted LocalPrincipals) (*Binding, error) {
	users := slices.Clone(accepted.UIDs)
	groups := slices.Clone(accepted.GIDs)
	if len(users) == 0 && len(groups) == 0 {
		return nil, message.Failed("bind", path, errors.New("LocalPrincipals is empty; list a user or a group"))
	}
	accepts := func(peer PeerIdentity) bool {
		isListed := slices.Contains(users, peer.UID) || slices.Contains(groups, peer.GID)
		if !isListed {
			l.host.Options.Log.Info("refused a local peer that is not listed", "socket", path, "uid", peer.UID, "gid", peer.GID)
		}
		return isListed
	}
	socket, err := localtransport.ListenUnixFor(path, l.host.Options.Local(), accepts)
	return l.bindLocal(path, SchemeUnix, socket, err)
}
