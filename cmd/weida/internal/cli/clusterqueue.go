//go:build cluster && (linux || darwin)

package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/weir-agent/weir/cmd/internal/command"
	"github.com/weir-agent/weir/cmd/weida/internal/brokerapi"
	"github.com/weir-agent/weir/internal/base/units"
	"github.com/weir-agent/weir/weida/cluster"
)

// clusterPollInterval is how often --wait polls.
const clusterPollInterval = 50 * time.Millisecond

// withClient adds --admin to cmd and makes it call run with a client for that node.
func withClient(cmd *cobra.Command, run func(client *brokerapi.Client, args []string) error) {
	admin := cmd.Flags().String("admin", filepath.Join("weida-data", "admin.sock"), "the broker's admin socket")
	cmd.RunE = func(_ *cobra.Command, args []string) error { return run(brokerapi.NewClient(*admin), args) }
}

// requestByName makes cmd send one request, with its argument as the name parameter, and --force if it has that.
func requestByName(cmd *cobra.Command, method, path string) *cobra.Command {
	cmd.Args = cobra.ExactArgs(1)
	withClient(cmd, func(client *brokerapi.Client, args []string) error {
		query := url.Values{"name": args}
		if force := cmd.Flags().Lookup("force"); force != nil {
			query.Set("force", force.Value.String())
		}
		return send(cmd.Context(), client, method, path+"?"+query.Encode(), nil)
	})
	return cmd
}

// specFlags registers the flags for a queue's spec.
func specFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.Int("replicas", 0, "replication factor: 3 survives one node failure, 5 survives two (default 3)")
	f.String("max-bytes", "", "maximum size of the queue, like 64MB; 0 selects the default (default 64MiB)")
	f.Int("max-unsettled", 0, "maximum unacknowledged messages per subscription (default 256, or 16384 for a hub)")
	f.Int("max-attempts", 0, "failed deliveries after which a message moves to --dead-letter; 0: no limit")
	f.String("dead-letter", "", "path of the dead-letter queue (DLQ), for messages that failed --max-attempts times")
	f.String("retry-delay", "", "delay before the first redelivery, with exponential backoff after it (default 1s)")
	f.String("max-retry-delay", "", "maximum delay before a redelivery (default 1m)")
	f.String("settle-timeout", "", "acknowledgement timeout for one message, like 5m; 0: no limit")
	f.Int("known-ids", 0, "size of the deduplication window, in ids; -1: disabled (default 65536)")
	f.StringSlice("publish", nil,
		"fingerprints and users that can publish; none: any client whose key no queue names as a consumer")
	f.StringSlice(
		"consume",
		nil,
		`fingerprints and users that can consume, "*" for all; none: only clients on a node's Unix socket`,
	)
}

// changedFields returns the spec fields set on the command line, by JSON key.
func changedFields(cmd *cobra.Command) (fields map[string]any, err error) {
	fields = map[string]any{}
	keys := map[string]string{
		"replicas": "replicas", "max-bytes": "max_bytes", "max-unsettled": "max_unsettled",
		"max-attempts": "max_attempts",
		"dead-letter":  "dead_letter", "known-ids": "known_ids", "publish": "publish", "consume": "consume",
		"retry-delay": "retry_delay", "max-retry-delay": "max_retry_delay", "settle-timeout": "settle_timeout",
	}
	cmd.Flags().Visit(func(f *pflag.Flag) {
		key, ok := keys[f.Name]
		if !ok {
			return
		}
		var e error
		switch f.Value.Type() {
		case "int":
			fields[key], e = cmd.Flags().GetInt(f.Name)
		case "stringSlice":
			fields[key], e = cmd.Flags().GetStringSlice(f.Name)
		default:
			fields[key] = f.Value.String()
			if f.Name == "max-bytes" {
				fields[key], e = units.ParseSize(f.Value.String())
			}
		}
		if e != nil {
			err = command.Usage(fmt.Errorf("--%s: %w", f.Name, e))
		}
	})
	return fields, err
}

// addQueueCommands adds the commands that change queues to `weida queue`.
func addQueueCommands(queue *cobra.Command) {
	queue.AddCommand(newQueueCreate(), newQueueSet(), newQueueDelete())
}

func newQueueCreate() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "create QUEUE",
		Short: "Create a queue in a cluster",
		Long: "Creates a queue, waits until it is ready, and prints its addresses. With the default of three " +
			"replicas, the queue survives the failure of one node, however large the cluster is. To survive two, " +
			"use five nodes and --replicas 5. The command fails if the queue does not fit into cluster.max_store, " +
			"or exists with other settings. Repeating the same command succeeds and changes nothing.",
		Example: "  weida queue create /orders\n  weida queue create /orders --max-attempts 5 --dead-letter /dead",
		Args:    cobra.ExactArgs(1),
	}
	specFlags(cmd)
	wait := cmd.Flags().Duration("wait", 30*time.Second, "how long to wait until the queue is ready; 0: do not wait")
	withClient(cmd, func(client *brokerapi.Client, args []string) error {
		fields, err := changedFields(cmd)
		if err != nil {
			return err
		}
		fields["path"] = args[0]
		if err := send(cmd.Context(), client, http.MethodPost, "/api/v1/queues", fields); err != nil {
			return err
		}
		cmd.PrintErrln(faultTolerance(args[0], fields["replicas"] == 5))
		if *wait == 0 {
			return nil
		}
		if err := waitReady(cmd.Context(), client, args[0], *wait); err != nil {
			return err
		}
		return printAddresses(cmd, client, args[0])
	})
	return cmd
}

// faultTolerance says how many failures a new queue survives.
func faultTolerance(path string, fiveReplicas bool) string {
	if fiveReplicas {
		return path + " has 5 replicas, and survives the failure of any two nodes."
	}
	return path + " has 3 replicas, and survives the failure of any one node, however large the cluster is.\n" +
		"To survive two, use five nodes and run: weida queue set " + path + " --replicas 5"
}

func newQueueSet() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "set QUEUE",
		Short:   "Change the given settings of a queue in a cluster",
		Example: "  weida queue set /orders --max-bytes 256MB",
		Args:    cobra.ExactArgs(1),
	}
	specFlags(cmd)
	wait := cmd.Flags().
		Duration("wait", 30*time.Second, "how long to wait for the change to take effect; 0: do not wait")
	withClient(cmd, func(client *brokerapi.Client, args []string) error {
		fields, err := changedFields(cmd)
		if err != nil {
			return err
		}
		err = send(cmd.Context(), client, http.MethodPatch, "/api/v1/queues?"+url.Values{"path": args}.Encode(), fields)
		if err != nil || *wait == 0 {
			return err
		}
		return waitReady(cmd.Context(), client, args[0], *wait)
	})
	return cmd
}

func newQueueDelete() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "delete QUEUE",
		Short: "Delete a queue in a cluster",
		Long: "Deletes a queue. It refuses a queue that has messages, unless they are consumed within --drain or " +
			"--force is set.",
		Example: "  weida queue delete /orders --drain 1m",
		Args:    cobra.ExactArgs(1),
	}
	drain := cmd.Flags().Duration("drain", 0, "how long to wait until the queue is empty")
	force := cmd.Flags().Bool("force", false, "delete the queue even if it has messages")
	withClient(cmd, func(client *brokerapi.Client, args []string) error {
		if !*force {
			if err := waitEmpty(cmd.Context(), client, args[0], *drain); err != nil {
				return err
			}
		}
		if err := send(cmd.Context(), client, http.MethodDelete, "/api/v1/queues?"+url.Values{"path": args}.Encode(),
			nil); err != nil {
			return err
		}
		return waitGone(cmd.Context(), client, args[0])
	})
	return cmd
}

func send(ctx context.Context, client *brokerapi.Client, method, path string, body any) error {
	var content io.Reader
	if body != nil {
		b, err := json.Marshal(body)
		if err != nil {
			return err
		}
		content = bytes.NewReader(b)
	}
	return client.Do(ctx, method, path, content, nil)
}

// waitReady waits until a queue is being served with its current spec.
func waitReady(ctx context.Context, client *brokerapi.Client, path string, limit time.Duration) error {
	state := "it does not exist yet"
	return poll(ctx, limit, func() (bool, error) {
		var all []cluster.Resource
		if err := client.Do(ctx, http.MethodGet, "/api/v1/resources", nil, &all); err != nil {
			return false, err
		}
		for _, r := range all {
			if r.Queue.Spec.Path == path {
				state = r.State()
				return r.Ready(), nil
			}
		}
		return false, nil
	}, func() error { return fmt.Errorf("queue %s is not ready after %v: %s", path, limit, state) })
}

// deleteTimeout is how long delete waits for the queue's log to be deleted.
const deleteTimeout = 30 * time.Second

func waitGone(ctx context.Context, client *brokerapi.Client, path string) error {
	return poll(ctx, deleteTimeout, func() (bool, error) {
		var all []cluster.Resource
		err := client.Do(ctx, http.MethodGet, "/api/v1/resources", nil, &all)
		exists := slices.ContainsFunc(all, func(r cluster.Resource) bool { return r.Queue.Spec.Path == path })
		return err == nil && !exists, err
	}, func() error {
		return fmt.Errorf("queue %s is not deleted yet; deletion continues in the background", path)
	})
}

func waitEmpty(ctx context.Context, client *brokerapi.Client, path string, limit time.Duration) error {
	left := 0
	return poll(ctx, limit, func() (bool, error) {
		all, err := client.Queues(ctx)
		if err != nil {
			return false, err
		}
		for _, q := range all {
			if q.Path == path {
				left = q.Messages
				return left == 0 && q.StoreError == "" && !q.Unknown, nil
			}
		}
		return false, fmt.Errorf("there is no queue %s", path)
	}, func() error {
		return fmt.Errorf(
			"queue %s is not known to be empty (%d messages): wait for consumers with --drain 1m, or use --force",
			path,
			left,
		)
	})
}

// poll calls done until it returns true or an error. After limit, it returns timeoutErr().
func poll(ctx context.Context, limit time.Duration, done func() (bool, error), timeoutErr func() error) error {
	end := time.After(limit)
	for {
		if ok, err := done(); ok || err != nil {
			return err
		}
		select {
		case <-time.After(clusterPollInterval):
		case <-end:
			return timeoutErr()
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// printAddresses prints the queue's addresses on every node.
func printAddresses(cmd *cobra.Command, client *brokerapi.Client, path string) error {
	var members []cluster.Member
	if err := client.Do(cmd.Context(), http.MethodGet, "/api/v1/nodes", nil, &members); err != nil {
		return err
	}
	for _, m := range members {
		for _, base := range m.Clients {
			if _, err := fmt.Fprintln(cmd.OutOrStdout(), base+path); err != nil {
				return err
			}
		}
	}
	return nil
}
