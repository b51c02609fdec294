//go:build cluster && (linux || darwin)

package cli

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/weir-agent/weir/cmd/weida/internal/brokerapi"
	"github.com/weir-agent/weir/weida/cluster"
)

const (
	// restoreTimeout is how long restore waits for a queue to become ready.
	restoreTimeout = 30 * time.Second
	// maxHeaderBytes limits the first line of a queue's file, and maxConnectorsBytes the file of its connectors.
	maxHeaderBytes     = 1 << 20
	maxConnectorsBytes = 64 << 20
)

func newRestore() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "restore DIR|FILE",
		Short: "Restore queues and connectors from a backup",
		Long: "Recreates the queues in a backup with their messages and connectors, dead-letter queues first. It " +
			"skips and names each queue and connector that already exists, and does not change it. To restore only " +
			"one queue, give its file.",
		Example: "  weida cluster restore saved\n  weida cluster restore saved/%2Forders.queue.gz",
		Args:    cobra.ExactArgs(1),
	}
	noConnectors := cmd.Flags().Bool("no-connectors", false, "restore only the queues, as into a test cluster")
	withClient(cmd, func(client *brokerapi.Client, args []string) error {
		files, err := queueFiles(args[0])
		if err != nil {
			return err
		}
		var queues []savedQueue
		var failures []error // one bad file must not keep the others from being restored
		for _, file := range files {
			q, err := readSavedQueue(file)
			if err != nil {
				failures = append(failures, fmt.Errorf("%s: %w", file, err))
				continue
			}
			queues = append(queues, q)
		}
		r := restorer{cmd: cmd, client: client, noConnectors: *noConnectors}
		for _, q := range deadLetterQueuesFirst(queues) {
			err := r.restoreQueue(q)
			if err == nil {
				err = r.restoreConnectors(connectorsFile(q.file))
			}
			failures = append(failures, err)
		}
		return errors.Join(failures...)
	})
	return cmd
}

// queueFiles returns the queues' files in a directory, or the file that name is.
func queueFiles(name string) (files []string, err error) {
	info, err := os.Stat(name)
	if err != nil {
		return nil, err
	}
	if !info.IsDir() {
		return []string{name}, nil
	}
	entries, err := os.ReadDir(name)
	if err != nil {
		return nil, err
	}
	for _, entry := range entries {
		if strings.HasSuffix(entry.Name(), backupSuffix) {
			files = append(files, filepath.Join(name, entry.Name()))
		}
	}
	if len(files) == 0 {
		return nil, fmt.Errorf("%s has no files that end in %s", name, backupSuffix)
	}
	return files, nil
}

// savedQueue is a queue's file, with the fields of its first line that decide when it is restored.
type savedQueue struct {
	file       string
	Path       string `json:"path"`
	DeadLetter string `json:"dead_letter"`
}

func readSavedQueue(file string) (q savedQueue, err error) {
	f, err := os.Open(file)
	if err != nil {
		return q, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	z, err := gzip.NewReader(f)
	if err == nil {
		err = json.NewDecoder(io.LimitReader(z, maxHeaderBytes)).Decode(&q)
	}
	if err != nil {
		return q, fmt.Errorf("not a backup file of a queue, whose name ends in %s: %w", backupSuffix, err)
	}
	q.file = file
	return q, nil
}

// deadLetterQueuesFirst orders queues so that each follows its dead-letter queue.
func deadLetterQueuesFirst(queues []savedQueue) (ordered []savedQueue) {
	for len(queues) > 0 {
		next := slices.IndexFunc(queues, func(q savedQueue) bool {
			return !slices.ContainsFunc(queues, func(other savedQueue) bool { return other.Path == q.DeadLetter })
		})
		next = max(next, 0) // files of different backups can form a cycle, which the cluster refuses
		ordered = append(ordered, queues[next])
		queues = slices.Delete(queues, next, next+1)
	}
	return ordered
}

type restorer struct {
	cmd          *cobra.Command
	client       *brokerapi.Client
	noConnectors bool
}

// restoreQueue returns nil if the queue exists afterwards.
func (r restorer) restoreQueue(q savedQueue) (err error) {
	ctx := r.cmd.Context()
	var existing []cluster.Resource
	if err := r.client.Do(ctx, http.MethodGet, "/api/v1/resources", nil, &existing); err != nil {
		return err
	}
	i := slices.IndexFunc(existing, func(e cluster.Resource) bool { return e.Queue.Spec.Path == q.Path })
	if i >= 0 && !existing[i].Queue.Deleting {
		r.cmd.PrintErrf("%s: skipped, because queue %s already exists\n", filepath.Base(q.file), q.Path)
		return nil
	}
	if err := waitGone(ctx, r.client, q.Path); err != nil {
		return err
	}
	f, err := os.Open(q.file)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	// Keep the HTTP client from closing f a second time.
	if err := r.client.Do(ctx, http.MethodPost, "/api/v1/backup", io.NopCloser(f), nil); err != nil {
		return fmt.Errorf("%s: %w", q.file, err)
	}
	r.cmd.PrintErrf("%s: restored queue %s\n", filepath.Base(q.file), q.Path)
	return waitReady(ctx, r.client, q.Path, restoreTimeout)
}

// restoreConnectors creates the missing connectors of a file, if it exists. It does not wait until they connect.
func (r restorer) restoreConnectors(file string) error {
	specs, err := readSavedConnectors(file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("%s: %w", file, err)
	}
	existing, err := connectors(r.cmd.Context(), r.client)
	if err != nil {
		return err
	}
	var failures []error
	for _, spec := range specs {
		exists := slices.ContainsFunc(existing, func(c brokerapi.Connector) bool {
			return c.Connector.Spec.Name == spec.Name
		})
		switch {
		case exists:
			r.cmd.PrintErrf("connector %s: skipped, because it already exists\n", spec.Name)
		case r.noConnectors:
			r.cmd.PrintErrf("connector %s: skipped, because of --no-connectors\n", spec.Name)
		default:
			if err := send(r.cmd.Context(), r.client, http.MethodPost, "/api/v1/connectors", spec); err != nil {
				failures = append(failures, fmt.Errorf("%s: %w", file, err))
				continue
			}
			r.cmd.PrintErrf("connector %s: restored\n", spec.Name)
		}
	}
	return errors.Join(failures...)
}

func readSavedConnectors(file string) (specs []cluster.ConnectorSpec, err error) {
	f, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	text, err := io.ReadAll(io.LimitReader(f, maxConnectorsBytes))
	if err != nil {
		return nil, err
	}
	var saved savedConnectors
	// An editor may have added a BOM. Unmarshal sets Version even if another field has the wrong type.
	err = json.Unmarshal(bytes.TrimPrefix(text, []byte("\uFEFF")), &saved)
	if saved.Version > connectorsVersion {
		return nil, fmt.Errorf("it has format version %d, and this command reads up to %d: upgrade weida",
			saved.Version, connectorsVersion)
	}
	if err != nil {
		return nil, fmt.Errorf("not a backup of connectors, or larger than 64 MiB: %w", err)
	}
	return saved.Connectors, nil
}
