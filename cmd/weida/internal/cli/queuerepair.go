//go:build linux || darwin

package cli

import (
	"encoding/json"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/weir-agent/weir/cmd/internal/command"
	"github.com/weir-agent/weir/cmd/weida/internal/brokerapi"
	"github.com/weir-agent/weir/internal/base/units"
)

func newRequeue() *cobra.Command {
	var l adminFlags
	cmd := &cobra.Command{
		Use:   "requeue QUEUE",
		Short: "Move dead letters back to the queue that they came from",
		Long: "Moves the waiting messages of the dead-letter queue (DLQ) QUEUE to the end of their original queue, " +
			"or of the queue given by --to. The messages keep their ids, and their delivery attempts are reset. If " +
			"the command is interrupted, no message is lost, and you can run it again.",
		Example: "  weida queue requeue /dead\n  weida queue requeue /dead --to /orders --limit 1",
		Args:    cobra.ExactArgs(1),
	}
	l.register(cmd)
	to := cmd.Flags().String("to", "", "destination queue")
	limit := cmd.Flags().IntP("limit", "n", 0, "move only this many of the oldest; 0 means all")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if *limit < 0 {
			return command.Usage(fmt.Errorf("--limit is %d; it must not be negative", *limit))
		}
		client := brokerapi.NewClient(l.admin)
		queues, err := client.Queues(cmd.Context())
		if err != nil {
			return err
		}
		target, err := targetOf(queues, args[0], *to)
		if err != nil {
			return err
		}
		done, err := client.Requeue(cmd.Context(), args[0], target.Path, *limit)
		if err != nil {
			return err
		}
		return l.printRemoved(cmd.OutOrStdout(), done, "moved to "+target.Path, args[0])
	}
	return cmd
}

// targetOf returns the queue that gets the messages of from. to is the user's choice, if any.
func targetOf(queues []brokerapi.Queue, from, to string) (brokerapi.Queue, error) {
	if _, err := find(queues, from); err != nil {
		return brokerapi.Queue{}, err
	}
	if to != "" {
		return find(queues, to)
	}
	origins := slices.DeleteFunc(slices.Clone(queues), func(q brokerapi.Queue) bool { return q.DeadLetter != from })
	if len(origins) != 1 {
		return brokerapi.Queue{}, command.Usage(fmt.Errorf(
			"%s holds the dead letters of %d queues: say with --to where its messages go", from, len(origins)))
	}
	return origins[0], nil
}

func find(queues []brokerapi.Queue, path string) (brokerapi.Queue, error) {
	for _, q := range queues {
		if q.Path == path {
			return q, nil
		}
	}
	return brokerapi.Queue{}, fmt.Errorf("there is no queue %q: `weida queue list` shows all", path)
}

func newPurge() *cobra.Command {
	var l adminFlags
	cmd := &cobra.Command{
		Use:   "purge QUEUE",
		Short: "Delete the messages that wait in a queue",
		Long: "Deletes the waiting messages of a queue. Messages that a consumer is processing, or that arrive " +
			"during the purge, are kept. Without --yes, the command only reports how many messages it would delete.",
		Example: "  weida queue purge /dead --yes",
		Args:    cobra.ExactArgs(1),
	}
	l.register(cmd)
	yes := cmd.Flags().Bool("yes", false, "confirm the deletion, which cannot be undone")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		client := brokerapi.NewClient(l.admin)
		queues, err := client.Queues(cmd.Context())
		if err != nil {
			return err
		}
		q, err := find(queues, args[0])
		if err != nil {
			return err
		}
		if q.Unknown {
			return fmt.Errorf("%s cannot be purged now; its state is %s", q.Path, q.State)
		}
		if !*yes {
			return command.Usage(fmt.Errorf("this would delete %d messages from %s: pass --yes to confirm",
				q.Messages-q.Unsettled-q.Dead, q.Path))
		}
		done, err := client.Purge(cmd.Context(), q.Path)
		if err != nil {
			return err
		}
		return l.printRemoved(cmd.OutOrStdout(), done, "deleted", q.Path)
	}
	return cmd
}

func newAcknowledge() *cobra.Command {
	var l adminFlags
	cmd := &cobra.Command{
		Use:   "acknowledge [QUEUE]",
		Short: "End the report of messages that were lost to damage",
		Long: "The list, the page and the metrics report lost messages until you acknowledge them, also after a " +
			"restart. Without QUEUE, the command acknowledges the losses of all queues.",
		Example: "  weida queue acknowledge /orders",
		Args:    cobra.MaximumNArgs(1),
	}
	l.register(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		client := brokerapi.NewClient(l.admin)
		queues, err := client.Queues(cmd.Context())
		if err != nil {
			return err
		}
		if len(args) > 0 {
			q, err := find(queues, args[0])
			if err != nil {
				return err
			}
			queues = []brokerapi.Queue{q}
		}
		var all brokerapi.Acknowledged
		for _, q := range queues {
			done, err := client.Acknowledge(cmd.Context(), q.Path)
			if err != nil {
				return fmt.Errorf("%s: %w", q.Path, err)
			}
			all.Lost += done.Lost
		}
		if l.json {
			return json.NewEncoder(cmd.OutOrStdout()).Encode(all)
		}
		_, err = fmt.Fprintln(cmd.OutOrStdout(), units.Count(all.Lost, "lost message"), "acknowledged")
		return err
	}
	return cmd
}

func (l *adminFlags) printRemoved(out io.Writer, done brokerapi.Removed, how, from string) error {
	if l.json {
		return json.NewEncoder(out).Encode(done)
	}
	_, err := fmt.Fprintf(out, "%d %s, %d left in %s\n", done.Removed, how, done.Left, from)
	return err
}
