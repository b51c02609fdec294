// Package exit maps errors to weida's exit statuses.
package exit

import (
	"github.com/weir-agent/weir/cmd/internal/command"
	"github.com/weir-agent/weir/weida"
)

// Usage marks err as a usage or configuration error. It returns nil for nil.
func Usage(err error) error { return command.Usage(err) }

// Status returns the exit status for err. Invalid input, such as a bad address or filter, is always
// a usage error.
func Status(err error) int {
	return command.Status(err, weida.ErrInvalidAddress, weida.ErrInvalidEndpointPath, weida.ErrInvalidFingerprint,
		weida.ErrInvalidFilter, weida.ErrNoTrust)
}
