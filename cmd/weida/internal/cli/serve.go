package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"time"

	"github.com/spf13/cobra"

	"github.com/weir-agent/weir/cmd/internal/command"
	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/deadlink"
)

// serveCmd holds the flags of `weida serve`.
type serveCmd struct {
	serverFlags
	frames
	topics
	echo, sink, pub bool
	confirm         bool
	count           int
	timeout         time.Duration
	asJSON          bool
	subscribers     int
	linger          time.Duration
	quiet           bool
}

func newServe() *cobra.Command {
	var o serveCmd
	cmd := &cobra.Command{
		Use:   "serve --echo|--sink|--pub ADDRESS",
		Short: "Listen on an address and echo, print or publish messages",
		Long: "Listens on ADDRESS, and prints the address for clients on standard error. On SIGTERM or an " +
			"interrupt, it writes the accepted messages and exits.\n\n" +
			"ADDRESS is weida://host:port/path (no host: every interface; port 0: a free one), " +
			"the same with web:// for browsers and where UDP is blocked, " +
			"weida+unix://<percent-encoded path of a socket>/path or, on Windows, weida+pipe://name/path. The " +
			"last two are for processes of the same user, and --allow and --allow-ca do not apply to them. " +
			"Any host but loopback needs --allow, --allow-ca or --anybody.",
		Example: "  weida serve --sink weida://127.0.0.1:7443/logs > logs.txt\n" +
			"  weida serve --sink --confirm --allow sha256:9f86… weida://:7443/logs >> logs.txt\n" +
			"  weida serve --echo weida+unix://%2Frun%2Fuser%2F1000%2Fecho/echo\n" +
			"  sensor | weida serve --pub --topics --anybody weida://:7443/sensors\n" +
			"  weida serve --sink --framing raw --count 1 --allow sha256:9f86… weida://:7443/file > backup.tar",
		Args: cobra.ExactArgs(1),
	}
	o.serverFlags.Register(cmd.Flags())
	o.frames.register(cmd)
	f := cmd.Flags()
	f.BoolVar(&o.echo, "echo", false, "reply to each request with its body")
	f.BoolVar(&o.sink, "sink", false, "write each message to standard output")
	f.BoolVar(&o.pub, "pub", false, "publish each message from standard input")
	f.BoolVar(&o.confirm, "confirm", false, "with --sink: accept requests and reply to each once it is written")
	f.IntVar(&o.count, "count", 0, "with --sink: exit after this many messages; 0 means no limit")
	f.DurationVar(&o.timeout, "timeout", 30*time.Second,
		"with --sink: time limit for receiving one message; 0 means no limit")
	f.BoolVar(&o.asJSON, "json", false, "with --sink: print each message as JSON, with the payload in base64")
	f.StringVar(&o.topic, "topic", "", "with --pub: topic of all messages")
	f.BoolVar(&o.topics.prefixed, "topics", false, "each message begins with its topic and a tab")
	f.IntVar(&o.subscribers, "subscribers", 0,
		"with --pub: wait for this many subscribers before reading input")
	f.DurationVar(&o.linger, "linger", time.Second,
		"how long to wait at exit for connected peers to finish reading")
	f.BoolVarP(&o.quiet, "quiet", "q", false, "print no counts at the end")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := o.check(cmd); err != nil {
			return err
		}
		return o.run(cmd, args[0])
	}
	return cmd
}

// applicableFlags reports for each mode-specific flag whether it applies to the chosen mode.
func (o *serveCmd) applicableFlags() map[string]bool {
	return map[string]bool{
		"confirm": o.sink, "count": o.sink, "timeout": o.sink, "json": o.sink, "topic": o.pub, "subscribers": o.pub,
		"topics": o.sink || o.pub, "framing": !o.echo,
	}
}

func (o *serveCmd) check(cmd *cobra.Command) error {
	kinds := 0
	for _, is := range []bool{o.echo, o.sink, o.pub} {
		if is {
			kinds++
		}
	}
	if kinds != 1 {
		return command.Usage(errors.New("exactly one of --echo, --sink and --pub is required"))
	}
	for name, fits := range o.applicableFlags() {
		if !fits && cmd.Flags().Changed(name) {
			return command.Usage(fmt.Errorf("--%s does not apply in this mode (see %s --help)", name, cmd.CommandPath()))
		}
	}
	if o.count < 0 || o.subscribers < 0 {
		return command.Usage(errors.New("--count and --subscribers cannot be negative"))
	}
	return cmp.Or(o.topics.check(&o.frames), o.frames.check())
}

// maxHeld is the size of a sink's reorder buffer per link, in messages: half of the streams that a
// sender may have open.
const maxHeld = 1024

func (o *serveCmd) run(cmd *cobra.Command, address string) error {
	ctx, stop := command.UntilSignal(cmd.Context())
	defer stop()
	addr, err := parseListenAddr(address)
	if err != nil {
		return err
	}
	if err := o.checkPeers(addr); err != nil {
		return err
	}
	opts := weida.Options{}
	switch {
	case o.sink:
		opts.Offered.Ordering = weida.OrderReassemble
		opts.Limits.MaxReorderHold = maxHeld
	case o.pub:
		opts.Offered.Ordering = weida.OrderReassemble
	}
	opts.Log = deadlink.OnlyStalls(slog.Default())
	rt, err := weida.NewRuntime(opts)
	if err != nil {
		return err
	}
	err = o.serve(ctx, cmd, rt, addr)
	// Give the last replies and published messages time to arrive.
	_, derr := rt.Drain(shutdownGrace)
	return errors.Join(err, derr)
}

// serve runs the chosen mode. It claims the path before binding, so that no peer finds it missing.
func (o *serveCmd) serve(ctx context.Context, cmd *cobra.Command, rt *weida.Runtime, addr listenAddr) error {
	l := rt.Listener()
	var work func() error
	switch {
	case o.echo:
		r, err := l.Replier(addr.Path)
		if err != nil {
			return err
		}
		work = func() error { return runEcho(ctx, rt, r) }
	case o.pub:
		p, err := l.Publisher(addr.Path)
		if err != nil {
			return err
		}
		work = func() error { return o.publish(ctx, cmd, p) }
	case o.confirm:
		r, err := l.Replier(addr.Path)
		if err != nil {
			return err
		}
		work = func() error { return o.runConfirm(ctx, cmd, r) }
	default:
		p, err := l.Puller(addr.Path)
		if err != nil {
			return err
		}
		defer p.Close() // or the drain would wait for the messages beyond --count
		work = func() error { return o.runSink(ctx, cmd, p) }
	}
	b, err := o.Bind(l, addr)
	if err != nil {
		return err
	}
	fmt.Fprintf(cmd.ErrOrStderr(), "serving %s%s\n", b.Authority, addr.Path)
	err = work()
	o.awaitDisconnect(b)
	return err
}

// awaitDisconnect waits up to --linger for peers to disconnect, because closing a link discards any
// replies, reports and messages that the peer has not read.
func (o *serveCmd) awaitDisconnect(b *bound) {
	limit := time.NewTimer(o.linger)
	defer limit.Stop()
	ticker := time.NewTicker(pollInterval)
	defer ticker.Stop()
	for b.Connections() > 0 {
		select {
		case <-ticker.C:
		case <-limit.C:
			return
		}
	}
}

// runEcho replies to requests until ctx is canceled, and then finishes those in progress.
func runEcho(ctx context.Context, rt *weida.Runtime, r *weida.Replier) error {
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)
		_ = r.Serve(context.Background(), echo) // returns when the runtime shuts down
	}()
	<-ctx.Done()
	_, err := rt.Drain(shutdownGrace)
	<-stopped
	return err
}

// echo streams the request body back. On failure, the requester sees the reply canceled.
func echo(ctx context.Context, req *weida.IncomingRequest) error {
	body := req.TakeBody()
	defer body.Close()                                          // it always returns nil
	defer context.AfterFunc(ctx, func() { _ = body.Close() })() // the requester has canceled
	meta := body.Meta()
	reply, err := req.Reply(ctx, weida.Meta{
		ContentType: meta.ContentType, ContentLen: meta.ContentLen.Value,
		Topic: meta.Topic.Value,
	})
	if err != nil {
		return err
	}
	defer reply.Cancel()
	if _, err := io.Copy(reply, body); err != nil {
		return err
	}
	d, err := reply.Finish()
	if err == nil {
		d.Discard()
	}
	return err
}

func (o *serveCmd) newSink(cmd *cobra.Command) *sink {
	return &sink{
		out: newOutput(cmd, &o.frames, o.asJSON, o.topics.prefixed), frames: &o.frames, count: o.count,
		timeout: o.timeout, stderr: cmd.ErrOrStderr(),
	}
}

func (o *serveCmd) runSink(ctx context.Context, cmd *cobra.Command, p *weida.Puller) error {
	s := o.newSink(cmd)
	err := s.run(ctx, p)
	if !o.quiet {
		s.printSummary()
	}
	return err
}

// runConfirm writes each request to the output and then replies to it.
func (o *serveCmd) runConfirm(ctx context.Context, cmd *cobra.Command, r *weida.Replier) error {
	s := o.newSink(cmd)
	var failed error
	for failed == nil && (s.count == 0 || s.written < s.count) {
		req, err := r.Accept(ctx)
		if err != nil {
			break
		}
		failed = s.confirm(ctx, req)
	}
	if !o.quiet {
		s.printSummary()
	}
	return failed
}

// confirm writes a request to the output, and replies only if that succeeds.
func (s *sink) confirm(ctx context.Context, req *weida.IncomingRequest) error {
	defer req.Close() // it always returns nil
	before := s.written
	err := s.writeMessage(ctx, req.Body())
	if err == nil {
		err = s.flush()
	}
	if err == nil && s.written > before {
		// If the reply fails, the requester reports it.
		_ = req.Respond(context.Background(), weida.Meta{}, nil)
	}
	return err
}

// pollInterval is how often the number of subscribers or connections is checked.
const pollInterval = 20 * time.Millisecond

// publish publishes the input and waits until it has been sent.
func (o *serveCmd) publish(ctx context.Context, cmd *cobra.Command, p *weida.Publisher) error {
	ticker := time.NewTicker(pollInterval)
	defer ticker.Stop()
	for p.Subscribers() < o.subscribers {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return nil
		}
	}
	in := startInput(ctx, cmd.InOrStdin(), &o.frames)
	n, copies := 0, 0
	var err error
	for {
		message, ok := in.next(ctx.Done())
		if !ok {
			if err = in.finish(); errors.Is(err, errInterrupted) {
				err = nil // a signal is the normal way to stop a publisher
			}
			break
		}
		topic, body := o.topics.split(message)
		var queued int
		if queued, err = p.Publish(weida.Meta{Topic: topic, ContentLen: uint64(len(body))}, body); err != nil {
			err = fmt.Errorf("message %d: %w", n+1, err)
			break
		}
		n, copies = n+1, copies+queued
	}
	limit, cancel := context.WithTimeout(context.Background(), shutdownGrace)
	defer cancel()
	left := p.Flush(limit)
	if !o.quiet {
		d := p.Dropped()
		overflow := d.OverBytes + d.OverMessages
		fmt.Fprintf(cmd.ErrOrStderr(),
			"%d messages published, %d copies queued, %d dropped on overflow, %d not delivered\n", n,
			copies, overflow, d.Total()-overflow)
	}
	return errors.Join(err, left)
}
