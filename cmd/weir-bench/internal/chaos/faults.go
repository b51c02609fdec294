package chaos

import (
	"context"
	"fmt"
	"math/rand/v2"
	"syscall"
	"time"
)

// faults lists all faults of the run, including the destination's.
func (r *run) faults() []fault {
	all := []fault{
		{"producers killed", r.killProducer},
		{"weir killed", r.killWeir},
		{"weir stopped", r.stopWeir},
		{"weir stalled", r.stallWeir},
	}
	if r.disk.mounted {
		all = append(all, fault{"weir's disk full", r.fillWeir})
	}
	return append(all, r.destination.faults()...)
}

// injectFaults injects one fault at a time until ctx is done.
func (r *run) injectFaults(ctx context.Context, rng *rand.Rand) error {
	faults := r.faults()
	r.counts = make([]int, len(faults))
	// Inject every fault once before repeating any, so that short runs cover as many as possible.
	var remaining []int
	reported := time.Now()
	for pause(ctx, rng, minGap, maxGap) {
		if len(remaining) == 0 {
			remaining = rng.Perm(len(faults))
		}
		i := remaining[0]
		remaining = remaining[1:]
		r.counts[i]++
		// Never interrupt a fault: the system must be healthy at the end.
		if err := faults[i].do(context.WithoutCancel(ctx), rng); err != nil {
			return fmt.Errorf("%s: %w", faults[i].name, err)
		}
		if time.Since(reported) >= progressEvery {
			reported = time.Now()
			fmt.Fprintf(r.Out, "faults so far: %v\n", r.counts)
		}
	}
	return nil
}

// pause sleeps for a random time. It returns false if ctx is done first.
func pause(ctx context.Context, rng *rand.Rand, least, most time.Duration) bool {
	select {
	case <-time.After(least + time.Duration(rng.Int64N(int64(most-least)))):
		return true
	case <-ctx.Done():
		return false
	}
}

func (r *run) killProducer(ctx context.Context, rng *rand.Rand) (err error) {
	i := rng.IntN(len(r.producers))
	if err := r.producers[i].Kill(); err != nil {
		return err
	}
	r.producers[i], err = r.newProducer(ctx)
	return err
}

func (r *run) killWeir(ctx context.Context, _ *rand.Rand) error {
	if err := r.weir.Kill(); err != nil {
		return err
	}
	return r.startWeir(ctx)
}

func (r *run) stopWeir(ctx context.Context, _ *rand.Rand) error {
	if err := r.weir.Stop(); err != nil {
		return err
	}
	return r.startWeir(ctx)
}

// stallWeir suspends weir for a random time.
func (r *run) stallWeir(ctx context.Context, rng *rand.Rand) error {
	if err := r.weir.Signal(syscall.SIGSTOP); err != nil {
		return err
	}
	pause(ctx, rng, minFault, maxFault)
	return r.weir.Signal(syscall.SIGCONT)
}

func (r *run) fillWeir(ctx context.Context, rng *rand.Rand) error {
	return r.disk.fullFor(ctx, rng, r.weir.Kill, r.startWeir)
}
