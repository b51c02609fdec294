package chaos

import (
	"context"
	"math/rand/v2"
)

// destination is everything downstream of weir. It notes what arrives in the run's ledger, or in
// "processed-*" files in the run's directory.
type destination interface {
	// start sets up the destination before weir starts.
	start(ctx context.Context) error
	// sink returns the sink section of weir's configuration.
	sink() string
	// wrapper returns the command that weir must run under to reach the destination, or nil.
	wrapper() []string
	// faults lists the faults that can be injected into the destination.
	faults() []fault
	// waiting counts the records received but not yet processed.
	waiting(ctx context.Context) (int, error)
	// stop shuts down and adds the remaining records to the ledger. weir has already exited. It
	// returns a lower bound of the duplicates that were dropped by id.
	stop(ctx context.Context) (dropped int, err error)
	// close releases all resources, even after a failure.
	close() error
}

// fault is an injectable failure. do injects it and repairs it before returning.
type fault struct {
	name string
	do   func(ctx context.Context, rng *rand.Rand) error
}

// holdFault calls begin, waits a random time, sometimes calls one of kills, and then calls end.
func holdFault(ctx context.Context, rng *rand.Rand, begin, end func() error,
	kills ...func(context.Context, *rand.Rand) error,
) error {
	if err := begin(); err != nil {
		return err
	}
	pause(ctx, rng, minFault, maxFault)
	if i := rng.IntN(2*len(kills) + 1); i < len(kills) {
		if err := kills[i](ctx, rng); err != nil {
			return err
		}
	}
	return end()
}
