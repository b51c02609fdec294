package daemon

import (
	"errors"
	"fmt"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/internal/unixsocket"
)

func (disk *storage) describeFileSystem() admin.FileSystem {
	return admin.FileSystem{Type: string(disk.fileSystem), Caveat: disk.ackCaveat}
}

// withSocketSettings names the settings of both sockets if a mount has refused one. By default, they share a directory.
func withSocketSettings(err error) error {
	if errors.Is(err, unixsocket.ErrMount) {
		return fmt.Errorf("%w; weir's own sockets are socket.path and admin.socket, and the data can stay where it is",
			err)
	}
	return err
}
