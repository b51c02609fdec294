package cli

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/spf13/cobra"

	"github.com/weir-agent/weir/cmd/internal/command"
	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/linkgroup"
)

// settleTimeout is how long sub waits at exit for its reports to reach the peer.
const settleTimeout = 5 * time.Second

// workerConnectWait lets a worker that waits for its queue start before its broker, too.
const workerConnectWait = 30 * time.Second

// subCmd holds the flags of `weida sub`.
type subCmd struct {
	dialFlags
	frames
	filters []string
	count   int
	asJSON  bool
	topics  bool
	queue   bool

	waitForQueue bool
}

func newSub() *cobra.Command {
	var o subCmd
	cmd := &cobra.Command{
		Use:   "sub ADDRESS...",
		Short: "Subscribe to a publisher or a broker's queue and print the messages",
		Long: "Subscribes to a publisher and prints its messages. Messages that are published while the connection " +
			"is down are missed. If weida serve --pub drops messages, their number is printed on standard error. In " +
			"a filter, * matches one dot-separated segment, and a final # matches any number of segments.\n\n" +
			"With --queue, the command consumes from a queue. It acknowledges each message after printing it, which " +
			"removes the message from the queue. It exits with status 1 if the queue does not exist or is deleted, " +
			"unless --wait-for-queue is set.\n\n" +
			"For failover, give several addresses, as arguments or separated by commas. The command uses the first " +
			"address that responds.",
		Example: "  weida sub weida://sha256:9f86…@host:7443/prices\n  weida sub \"$ADDRESS\" --filter 'eur.*' " +
			"--filter 'usd.#' --topics\n  weida sub \"$ADDRESS\" --count 10 --json\n  weida sub \"$ADDRESS\" " +
			"--queue > taken",
		Args: cobra.MinimumNArgs(1),
	}
	o.dialFlags.register(cmd, "time limit for receiving one message; 0 means no limit")
	o.frames.register(cmd)
	f := cmd.Flags()
	f.StringArrayVar(&o.filters, "filter", []string{""}, "topic filter (repeatable; all topics if omitted)")
	f.IntVar(&o.count, "count", 0, "exit after this many messages; 0 means no limit")
	f.BoolVar(&o.asJSON, "json", false, "print each message as JSON, with the payload in base64")
	f.BoolVar(&o.queue, "queue", false, "consume and acknowledge messages from a broker's queue")
	f.BoolVar(&o.waitForQueue, "wait-for-queue", false, "like --queue, but wait while the queue does not exist; "+
		"--wait then defaults to 30s")
	f.BoolVar(&o.topics, "topics", false, "print the topic and a tab before each message")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if o.count < 0 {
			return command.Usage(fmt.Errorf("--count: %d is negative", o.count))
		}
		if err := o.frames.check(); err != nil {
			return err
		}
		if o.waitForQueue {
			o.queue = true
			o.expectsRefusals = true
			if !cmd.Flags().Changed("wait") {
				o.wait = workerConnectWait
			}
		}
		return o.run(cmd, splitAddresses(args))
	}
	return cmd
}

func (o *subCmd) run(cmd *cobra.Command, addresses []string) (err error) {
	ctx, stop := command.UntilSignal(cmd.Context())
	defer stop()
	rt, tls, err := o.runtime(weida.Options{Offered: weida.Guarantees{Ordering: weida.OrderReassemble}}, addresses...)
	if err != nil {
		return err
	}
	defer func() { // refuse further messages and flush the settlements
		_, drainErr := rt.Drain(settleTimeout)
		err = errors.Join(err, drainErr)
	}()
	sub := rt.Subscriber(tls)
	if !o.queue {
		defer sub.Close() // or the drain would wait for the messages beyond --count
	}
	for _, f := range o.filters {
		if err := sub.Subscribe(f); err != nil {
			return err
		}
	}
	if o.queue {
		group := linkgroup.NewConsumer(linkgroup.NewCode())
		defer group.Stop()
		ctx = linkgroup.With(ctx, group)
	}
	if err := o.connectAny(ctx, sub, addresses); err != nil {
		return err
	}
	w := o.watchLink(cmd, sub, len(addresses))
	if o.queue {
		go o.grant(sub)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if len(addresses) > 1 {
		for _, address := range addresses {
			go o.failOver(ctx, sub, address)
		}
	}
	go func() {
		select {
		case <-w.gone:
			cancel()
		case <-ctx.Done():
		}
	}()
	s := sink{
		out: newOutput(cmd, &o.frames, o.asJSON, o.topics), frames: &o.frames, count: o.count,
		timeout: o.timeout, queue: o.queue, stderr: cmd.ErrOrStderr(),
	}
	var from receiver = sub
	if o.waitForQueue {
		from = &waitingConsumer{receiver: sub, logf: func(format string, args ...any) { o.logf(cmd, format, args...) }}
	}
	err = s.run(ctx, from)
	if !o.quiet {
		s.printSummary()
	}
	if w.gaveUp() {
		err = errors.Join(err, w.err)
	}
	return err
}

// grant grants credit for --count messages, or unlimited credit, on each new link until the subscriber is
// closed. The credit that carries over a reconnect is not enough: an address that takes over has none, and
// an incomplete message uses credit without counting towards --count.
func (o *subCmd) grant(sub *weida.Subscriber) {
	limit := uint64(math.MaxInt64)
	if o.count > 0 {
		limit = uint64(o.count)
	}
	for events := sub.Events(); ; {
		for _, f := range o.filters {
			_ = sub.Grant(f, limit) // fails while disconnected; retried on reconnect
		}
		for changed := false; !changed; {
			event, err := events.Next(context.Background())
			if err != nil {
				return
			}
			switch event.(type) {
			case weida.Connected, weida.Retrying: // a standby takes over without connecting
				changed = true
			}
		}
	}
}
