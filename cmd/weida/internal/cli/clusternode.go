//go:build cluster && (linux || darwin)

package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/weir-agent/weir/cmd/weida/internal/brokerapi"
	"github.com/weir-agent/weir/internal/durabledir"
	"github.com/weir-agent/weir/weida/cluster"
)

// nodeCommands returns `weida node` and `weida cluster`.
func nodeCommands() []*cobra.Command {
	node := &cobra.Command{Use: "node", Short: "List, drain and remove cluster nodes"}
	node.AddCommand(newNodes(), newDrain(), newRemove())
	all := &cobra.Command{Use: "cluster", Short: "Back up and restore a cluster's queues"}
	all.AddCommand(newBackup(), newRestore())
	return []*cobra.Command{node, all}
}

func newNodes() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "list",
		Short: "List the nodes, with their states and the number of queues that each owns",
		Args:  cobra.NoArgs,
	}
	asJSON := cmd.Flags().Bool("json", false, "print JSON")
	withClient(cmd, func(client *brokerapi.Client, _ []string) error {
		var members []cluster.Member
		var queues []cluster.Resource
		err := errors.Join(client.Do(cmd.Context(), http.MethodGet, "/api/v1/nodes", nil, &members),
			client.Do(cmd.Context(), http.MethodGet, "/api/v1/resources", nil, &queues))
		if err != nil {
			return err
		}
		if *asJSON {
			return json.NewEncoder(cmd.OutOrStdout()).Encode(members)
		}
		owned := map[string]int{}
		for _, q := range queues {
			owned[q.Status.Owner]++
		}
		w := tabwriter.NewWriter(cmd.OutOrStdout(), 0, 0, 2, ' ', 0)
		fmt.Fprintln(w, "NODE\tADDRESS\tQUEUES\tSTATE\tKEY")
		for _, m := range members {
			state := "in service"
			if m.Draining {
				state = "drained"
			}
			state = cmp.Or(m.State, state) // a node of release 1.2.0 sends none
			fmt.Fprintf(w, "%s\t%s\t%d\t%s\t%s\n", m.Name, m.Peer, owned[m.Name], state, m.Fingerprint)
		}
		return w.Flush()
	})
	return cmd
}

func newDrain() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "drain NODE",
		Short: "Move queue ownership off a node until it restarts",
		Long: "Prepares a node for a stop by moving the ownership of its queues to other nodes. The node keeps its " +
			"replicas, and can own queues again after a restart. The command fails if a queue would lose its " +
			"quorum when this node and the other drained nodes stop.",
		Example: "  weida node drain n2",
	}
	cmd.Flags().Bool("force", false, "drain the node even if stopping it would make a queue unavailable")
	return requestByName(cmd, http.MethodPost, "/api/v1/nodes/drain")
}

func newRemove() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "remove NODE",
		Short: "Remove a permanently lost node from the cluster",
		Long: "Removes a permanently lost node from the cluster. Each of its replicas moves to a node that does " +
			"not have that queue yet, if there is one. The command fails unless a majority of each affected " +
			"queue's replicas is current. Never restart a removed node with its old data.",
		Example: "  weida node remove n3",
	}
	cmd.Flags().Bool("force", false, "remove the node even if a queue has no quorum; confirmed messages may be lost")
	return requestByName(cmd, http.MethodDelete, "/api/v1/nodes")
}

// backupSuffix follows the queue's escaped path in the name of a backup file.
const backupSuffix = ".queue.gz"

func newBackup() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "backup DIR",
		Short: "Back up all queues to a directory, one file per queue",
		Long: "Writes each queue's settings, messages and deduplication ids to a separate file in DIR. The queues " +
			"stay available during the backup.",
		Args: cobra.ExactArgs(1),
	}
	withClient(cmd, func(client *brokerapi.Client, args []string) error {
		var queues []cluster.Resource
		err := errors.Join(durabledir.MkdirAll(args[0]),
			client.Do(cmd.Context(), http.MethodGet, "/api/v1/resources", nil, &queues))
		if err != nil {
			return err
		}
		for _, q := range queues {
			path := q.Queue.Spec.Path
			if err := backup(cmd.Context(), client, path, filepath.Join(args[0],
				url.PathEscape(path)+backupSuffix)); err != nil {
				return fmt.Errorf("queue %s: %w", path, err)
			}
			cmd.PrintErrln(path + ": written")
		}
		return nil
	})
	return cmd
}

// backup writes a queue to a temporary file, syncs it and renames it to file.
func backup(ctx context.Context, client *brokerapi.Client, path, file string) (err error) {
	resp, err := client.Open(ctx, http.MethodGet, "/api/v1/backup?"+url.Values{"path": {path}}.Encode(), nil)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, resp.Body.Close()) }()
	if resp.StatusCode != http.StatusOK {
		return errors.New(resp.Status)
	}
	f, err := os.OpenFile(file+".part", os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = io.Copy(f, resp.Body)
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return errors.Join(err, os.Remove(file+".part"))
	}
	if err := os.Rename(file+".part", file); err != nil {
		return err
	}
	return durabledir.Sync(filepath.Dir(file))
}

func newRestore() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "restore DIR",
		Short: "Restore queues from a backup",
		Long: "Recreates the queues in a backup with their messages, dead-letter queues first. It stops if a " +
			"queue already exists.",
		Args: cobra.ExactArgs(1),
	}
	withClient(cmd, func(client *brokerapi.Client, args []string) error {
		files, err := filepath.Glob(filepath.Join(args[0], "*"+backupSuffix))
		if err != nil {
			return err
		}
		if len(files) == 0 {
			return fmt.Errorf("%s has no files that end in %s", args[0], backupSuffix)
		}
		for len(files) > 0 {
			var later []string // their dead-letter queues do not exist yet
			var last error
			for _, file := range files {
				err := restore(cmd.Context(), client, file)
				if err != nil && strings.Contains(err.Error(), "dead_letter") {
					later, last = append(later, file), err
				} else if err != nil {
					return err
				} else {
					cmd.PrintErrln(filepath.Base(file) + ": restored")
				}
			}
			if len(later) == len(files) {
				return last
			}
			files = later
		}
		return nil
	})
	return cmd
}

// restoreTimeout is how long restore waits for a queue to become ready.
const restoreTimeout = 30 * time.Second

func restore(ctx context.Context, client *brokerapi.Client, file string) (err error) {
	f, err := os.Open(file)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	// Keep the HTTP client from closing f a second time.
	if err := client.Do(ctx, http.MethodPost, "/api/v1/backup", io.NopCloser(f), nil); err != nil {
		return err
	}
	path, err := url.PathUnescape(strings.TrimSuffix(filepath.Base(file), backupSuffix))
	if err != nil { // the file was renamed, so the queue's path is unknown
		return nil
	}
	return waitReady(ctx, client, path, restoreTimeout)
}
