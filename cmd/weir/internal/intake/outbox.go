package intake

import (
	"errors"

	"github.com/weir-agent/weir/cmd/weir/internal/outboxsource"
)

func openOutbox(host, outboxsource.Options) (opened, error) {
	return opened{}, errors.New("source.outbox: this build cannot relay an outbox yet")
}
