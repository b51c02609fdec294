package daemon

import (
	"fmt"

	"github.com/weir-agent/weir/cmd/internal/service"
	"github.com/weir-agent/weir/cmd/weir/internal/config"
)

// reservedFiles covers the descriptors that peers cannot influence: segments, the cursor, dead
// letters, listeners and connections to the endpoint.
const reservedFiles = 256

// reserveDescriptors ensures that producers can open all their connections, whatever the admin
// server's clients do. If the descriptor limit is too low, it lowers the producers' limit to fit
// and logs a warning.
func (ins *inputs) reserveDescriptors(cfg config.Config) error {
	ins.maxProducers = cfg.Socket.MaxConnections
	limit, err := service.Descriptors()
	if err != nil {
		return err
	}
	others := reservedFiles + cfg.Admin.MaxConnections + cfg.Admin.MaxSocketConnections
	for _, s := range cfg.AllSinks() {
		others += s.Connections()
	}
	for _, s := range cfg.AllSources() {
		if server := s.Server(); server != nil {
			others += server.Connections()
		}
	}
	if cfg.TLS.Listen != "" {
		others += 2 * cfg.TLS.MaxConnections // in addition to the one counted as a producer connection
	}
	left := limit - others
	if left >= cfg.Socket.MaxConnections {
		return nil
	}
	const remedy = "raise the limit (LimitNOFILE in systemd, ulimit -n), or lower socket.max_connections"
	if left < 1 {
		return fmt.Errorf("the open file limit is %d, but weir needs %d plus one per producer: %s", limit, others,
			remedy)
	}
	ins.log.Warn("reduced socket.max_connections to fit the open file limit: "+remedy,
		"limit", limit, "needed", others+cfg.Socket.MaxConnections, "max_connections", left)
	ins.maxProducers = left
	return nil
}
