package cli

import (
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/weir-agent/weir/internal/storage/chain"
	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/wab/vfs"
)

func newSegmentAttest(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use: "attest", Short: "Print the head of each shard's tamper-evident hash chain",
		Example: "  weir segment attest --data-dir /var/lib/weir",
		Long: "Prints the length of each shard's evidence chain, and its head, which is a SHA-256 hash over all " +
			"entries. Store the head on another machine. Later, weir segment verify --chain --head detects any " +
			"change up to that head. Requires wab.attest.",
	}
	withDataDirUndecrypted(cmd, func(dir dataDir, _ []string) error {
		return eachShard(dir, func(shard int) error {
			c, err := chain.Read(dir, segfile.ShardDir(shard))
			if err != nil {
				return err
			}
			_, err = fmt.Fprintf(s.out, "%s %d %s\n", segfile.ShardDir(shard), c.Before+uint64(len(c.Entries)),
				c.Head())
			return err
		})
	})
	return cmd
}

// eachShard calls do for each shard that has an evidence chain. It fails if none has.
func eachShard(fsys vfs.FS, do func(shard int) error) error {
	entries, err := fsys.ReadDir(".")
	if err != nil {
		return err
	}
	found := false
	for _, e := range entries {
		n, ok := segfile.ParseShardDir(e.Name)
		if !ok {
			continue
		}
		files, err := chain.Files(fsys, e.Name)
		if err != nil {
			return err
		}
		if len(files) == 0 {
			continue
		}
		found = true
		if err := do(n); err != nil {
			return err
		}
	}
	if !found {
		return errors.New("there is no evidence chain: set wab.attest = true and wait until a segment is sealed")
	}
	return nil
}

// verifyChains verifies the evidence chains of all shards, prints the faults and returns their
// number. heads are chain heads that the user saved earlier.
func verifyChains(out io.Writer, fsys vfs.FS, heads []string) (faults int, err error) {
	var kept []chain.Sum
	for _, text := range heads {
		head, err := chain.ParseSum(text)
		if err != nil {
			return 0, fmt.Errorf("--head: %w", err)
		}
		kept = append(kept, head)
	}
	missing := slices.Clone(kept)
	err = eachShard(fsys, func(shard int) error {
		c, err := chain.Read(fsys, segfile.ShardDir(shard))
		if broken := (*chain.BrokenError)(nil); err != nil && !errors.As(err, &broken) {
			return err
		}
		var since chain.Sum
		for _, head := range kept {
			if c.Has(head) {
				since = head
				missing = slices.DeleteFunc(missing, func(h chain.Sum) bool { return h == head })
			}
		}
		found, err := chain.Verify(fsys, shard, since)
		for _, fault := range found {
			fmt.Fprintln(out, fault)
		}
		faults += len(found)
		return err
	})
	for _, head := range missing {
		fmt.Fprintf(out,
			"%s: no evidence chain contains this head: the chain was rewritten, or the entry is too old to "+
				"be retained\n",
			head)
	}
	return faults + len(missing), err
}
