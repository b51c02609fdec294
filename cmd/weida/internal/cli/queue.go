//go:build linux || darwin

package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/signal"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/weir-agent/weir/cmd/internal/command"
	"github.com/weir-agent/weir/cmd/weida/internal/brokerapi"
)

// adminFlags holds the flags of a command that queries a broker.
type adminFlags struct {
	admin string
	json  bool
}

func (l *adminFlags) register(cmd *cobra.Command) {
	cmd.Flags().StringVar(&l.admin, "admin", filepath.Join("weida-data", "admin.sock"),
		"the broker's admin socket, or host:port for list")
	cmd.Flags().BoolVar(&l.json, "json", false, "print JSON, payloads in base64")
}

// newQueue returns `weida queue`.
func newQueue() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "queue",
		Short: "Inspect and repair the queues of a broker on this machine",
	}
	cmd.AddCommand(newQueueList(), newPeek(), newTail(), newRequeue(), newPurge(), newAcknowledge())
	return cmd
}

func newQueueList() *cobra.Command {
	var l adminFlags
	var wait time.Duration
	cmd := &cobra.Command{
		Use:     "list",
		Short:   "List the queues and their message counts",
		Example: "  weida queue list\n  weida queue list --wait 10s\n  weida queue list --json --admin 127.0.0.1:9186",
	}
	l.register(cmd)
	cmd.Flags().DurationVar(&wait, "wait", 0, "how long to wait until the broker is ready and, in a cluster, all "+
		"replicas are current")
	degraded := cmd.Flags().Bool("allow-degraded", false, "with --wait: require only a majority of each queue's replicas")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		client := brokerapi.NewClient(l.admin)
		var all brokerapi.Queues
		var err error
		if wait > 0 {
			err = await(cmd, wait, func(ctx context.Context) (err error) {
				all, err = client.ReadyQueues(ctx, *degraded)
				return err
			})
		} else {
			err = client.Do(cmd.Context(), http.MethodGet, "/api/v1/queues", nil, &all)
		}
		if err != nil {
			return err
		}
		out := cmd.OutOrStdout()
		if l.json {
			return json.NewEncoder(out).Encode(all)
		}
		for _, text := range all.Warnings {
			cmd.PrintErrln("warning:", text)
		}
		w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
		fmt.Fprintln(w, "QUEUE\tMESSAGES\tUNSETTLED\tDEAD\tBYTES\tCONSUMERS\tADMITTED\tSETTLED\tREFUSED\tSTATE")
		for _, q := range all.Queues {
			state := cmp.Or(q.StoreError, q.DeliveryStall, q.State, "ok")
			if q.CurrentReplicas < q.Replicas && !q.NoQuorum {
				state += fmt.Sprintf(" (%d of %d replicas are current)", q.CurrentReplicas, q.Replicas)
			}
			if loss := q.DescribeLoss(); loss != "" {
				state = strings.TrimSuffix(loss+"; "+state, "; ok")
			}
			if q.Unknown {
				fmt.Fprintf(w, "%s\t?\t?\t?\t?\t?\t?\t?\t?\t%s\n", q.Path, state)
				continue
			}
			fmt.Fprintf(w, "%s\t%d\t%d\t%d\t%d\t%d\t%d\t%d\t%d\t%s\n", q.Path, q.Messages, q.Unsettled, q.Dead,
				q.Bytes, q.Consumers, q.Admitted, q.Settled, q.Refused, state)
		}
		return w.Flush()
	}
	return cmd
}

func newPeek() *cobra.Command {
	var l adminFlags
	var after uint64
	var limit int
	var raw bool
	cmd := &cobra.Command{
		Use:     "peek QUEUE",
		Short:   "Show the oldest messages in a queue without consuming them",
		Example: "  weida queue peek /logs\n  weida queue peek /logs --after 120 --limit 1 --raw > message",
		Args:    cobra.ExactArgs(1),
	}
	l.register(cmd)
	cmd.Flags().Uint64Var(&after, "after", 0, "show messages after this sequence number")
	cmd.Flags().IntVarP(&limit, "limit", "n", 10, "number of messages to show")
	cmd.Flags().BoolVar(&raw, "raw", false, "print only the raw payloads")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := checkLimit(limit); err != nil {
			return err
		}
		client := brokerapi.NewClient(l.admin)
		found, err := client.Peek(cmd.Context(), args[0], after, limit, 0)
		if err != nil {
			return err
		}
		return client.EachPage(cmd.Context(), args[0], found, limit, func(page []brokerapi.Message) error {
			return l.print(cmd.OutOrStdout(), page, raw)
		})
	}
	return cmd
}

func newTail() *cobra.Command {
	var l adminFlags
	var limit int
	var follow, raw bool
	cmd := &cobra.Command{
		Use:   "tail QUEUE",
		Short: "Show the newest messages in a queue, and optionally follow it",
		Long: "Shows the newest messages in a queue without consuming them. With --follow, it prints new messages " +
			"until interrupted. It misses messages that a consumer acknowledges before they can be fetched.",
		Example: "  weida queue tail /logs -n 1\n  weida queue tail /logs --follow",
		Args:    cobra.ExactArgs(1),
	}
	l.register(cmd)
	cmd.Flags().IntVarP(&limit, "limit", "n", 10, "number of messages to show")
	cmd.Flags().BoolVarP(&follow, "follow", "f", false, "keep printing new messages")
	cmd.Flags().BoolVar(&raw, "raw", false, "print only the raw payloads")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := checkLimit(limit); err != nil {
			return err
		}
		ctx, stop := signal.NotifyContext(cmd.Context(), os.Interrupt, syscall.SIGTERM)
		defer stop()
		client := brokerapi.NewClient(l.admin)
		found, err := client.Newest(ctx, args[0], limit)
		if err != nil {
			return err
		}
		var last uint64
		show := func(page []brokerapi.Message) error {
			last = page[len(page)-1].Seq
			return l.print(cmd.OutOrStdout(), page, raw)
		}
		err = client.EachPage(ctx, args[0], found, limit, show)
		for follow && err == nil {
			found, err = client.Peek(ctx, args[0], last, brokerapi.MaxMessages, brokerapi.MaxWait)
			if err == nil {
				err = client.EachPage(ctx, args[0], found, brokerapi.MaxMessages, show)
			}
		}
		if follow && ctx.Err() != nil {
			return nil
		}
		return err
	}
	return cmd
}

func checkLimit(n int) error {
	if n < 1 || n > brokerapi.MaxMessages {
		return command.Usage(fmt.Errorf("--limit %d is not between 1 and %d", n, brokerapi.MaxMessages))
	}
	return nil
}

// print writes messages, one per line unless raw is set.
func (l *adminFlags) print(out io.Writer, found []brokerapi.Message, raw bool) error {
	for _, m := range found {
		if (raw || l.json) && len(m.Payload) < m.Bytes {
			return fmt.Errorf(
				"message %d has %d bytes, but only %d fit in the response: consume it with `weida sub --queue`",
				m.Seq, m.Bytes, len(m.Payload))
		}
		var err error
		switch {
		case raw:
			_, err = out.Write(m.Payload)
		case l.json:
			err = json.NewEncoder(out).Encode(m)
		default:
			_, err = fmt.Fprintf(out, "%d  %s  attempts %d  %d bytes  %s%s\n", m.Seq, m.State, m.Attempts, m.Bytes,
				topic(m.Topic), preview(m))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func topic(t string) string {
	if t == "" {
		return ""
	}
	return strconv.Quote(t) + "  "
}

// previewBytes is how much of a payload a line shows.
const previewBytes = 200

// preview returns the start of a payload, quoted so that it is safe to print to a terminal.
func preview(m brokerapi.Message) string {
	text := strconv.Quote(string(m.Payload[:min(len(m.Payload), previewBytes)]))
	if m.Bytes > previewBytes {
		text += "…"
	}
	return text
}
