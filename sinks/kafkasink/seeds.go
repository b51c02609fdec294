//go:build !nokafka

package kafkasink

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// seedGrace is how long the other bootstrap brokers may take once one has answered.
const seedGrace = time.Second

// dropHangingSeeds asks all bootstrap brokers at once, and takes those that hang out of the client's list. The client
// asks one at a time, beginning with a random one, so a batch could time out before it gets to one that works. If
// none answers within ConnectTimeout, the list stays, and the batch reports the error.
func (p *producer) dropHangingSeeds(ctx context.Context) {
	seeds := p.opts.seeds()
	if len(seeds) == 1 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, p.opts.ConnectTimeout)
	defer cancel()
	type result struct {
		seed string
		err  error
	}
	results := make(chan result, len(seeds))
	for i, broker := range p.client.SeedBrokers() {
		go func() {
			_, err := broker.Request(ctx, kmsg.NewPtrApiVersionsRequest())
			results <- result{seeds[i], err}
		}()
	}
	// A broker that refuses the connection stays in the list, because it delays nothing and may be back soon.
	var prompt []string
	hasAnswer := false
	for range seeds {
		select {
		case r := <-results:
			if ctx.Err() == nil {
				prompt = append(prompt, r.seed)
			}
			if r.err == nil && !hasAnswer {
				hasAnswer = true
				defer time.AfterFunc(seedGrace, cancel).Stop()
			}
		case <-ctx.Done():
		}
	}
	if hasAnswer && len(prompt) < len(seeds) {
		_ = p.client.UpdateSeedBrokers(prompt...) // the client has accepted these addresses before
	}
}
