package cli

import (
	"github.com/weir-agent/weir/cmd/internal/command"
	"github.com/weir-agent/weir/weida"
)

// exitStatus returns the exit status for err. Invalid input, such as a bad address or filter, is always
// a usage error.
func exitStatus(err error) int {
	return command.Status(err, weida.ErrInvalidAddress, weida.ErrInvalidEndpointPath, weida.ErrInvalidFingerprint,
		weida.ErrInvalidFilter, weida.ErrNoTrust)
}
