package cli

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"github.com/weir-agent/weir/engine/datadir"
	"github.com/weir-agent/weir/internal/storage/segment"
	"github.com/weir-agent/weir/internal/storage/userdir"
)

func newKey(s streams) *cobra.Command {
	cmd := &cobra.Command{Use: "key", Short: "Inspect the keys that encrypt the data directory"}
	list := &cobra.Command{
		Use: "list", Short: "List the encryption keys and the files that need them",
		Long: "Lists each configured or required key, with its position in the key list and the number of files " +
			"encrypted with it. You can remove a key that is shown as unused. Exits with status 1 if a required " +
			"key is missing.",
		Example: "  weir key list --config /etc/weir/weir.toml",
	}
	files := list.Flags().Bool("files", false, "also name the files")
	load := configFlags(list)
	list.RunE = func(*cobra.Command, []string) error {
		cfg, err := load()
		if err != nil {
			return err
		}
		keys, err := cfg.WAB.Keys()
		if err != nil {
			return err
		}
		dir, err := userdir.Open(cfg.WAB.Dir)
		if err != nil {
			return fmt.Errorf("data directory: %w", err)
		}
		defer dir.Close() // read-only
		uses, err := datadir.Keys(dir, nil, datadir.WithRetained)
		if err != nil {
			return err // a partial list could call a needed key unused
		}
		return askForConfig(list, printKeys(s.out, keys, uses, *files))
	}
	cmd.AddCommand(list)
	return cmd
}

func printKeys(out io.Writer, keys [][]byte, uses datadir.Uses, files bool) (missing error) {
	var ids []uint32
	for _, key := range keys {
		ids = append(ids, segment.KeyID(key))
	}
	ids = append(ids, slices.DeleteFunc(uses.IDs(), func(id uint32) bool { return slices.Contains(ids, id) })...)
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "KEY\tPLACE\tSTATE\tSEGMENTS\tDEAD-LETTER FILES\tQUARANTINED SEGMENTS")
	for i, id := range ids {
		use, needed := uses[id]
		place, state := fmt.Sprint(i+1), "unused"
		switch {
		case i >= len(keys):
			place, state = "-", "missing"
			missing = errors.Join(missing,
				fmt.Errorf("the key %s is missing: it is needed by %v", datadir.KeyName(id), use))
		case i == 0:
			state = "encrypts"
		case needed:
			state = "needed"
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%d\t%d\t%d\n", datadir.KeyName(id), place, state, len(use.Segments),
			len(use.Letters), len(use.Quarantine))
	}
	if err := w.Flush(); err != nil || !files {
		return errors.Join(missing, err)
	}
	fmt.Fprintln(out)
	for _, id := range uses.IDs() {
		for _, name := range slices.Concat(uses[id].Segments, uses[id].Letters, uses[id].Quarantine) {
			fmt.Fprintf(out, "%s  %s\n", datadir.KeyName(id), name)
		}
	}
	return missing
}

// verifyKeys names the dead letters and quarantined segments whose key is missing, and counts them.
func verifyKeys(out io.Writer, dir dataDir) (faults int, err error) {
	uses, err := datadir.KeysOutsideLog(dir, dir.codec)
	for _, id := range uses.IDs() {
		for _, name := range slices.Concat(uses[id].Letters, uses[id].Quarantine) {
			faults++
			fmt.Fprintf(out, "%s: %v\n", name, &segment.MissingKeyError{ID: id})
		}
	}
	return faults, err
}
