package cli

import (
	"encoding/json"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/weir-agent/weir/weida"
)

func newIdentity() *cobra.Command {
	var flags identityFlags
	cmd := &cobra.Command{
		Use:   "identity",
		Short: "Print the fingerprint of the local key, creating it on first use",
		Long: "Prints the fingerprint that identifies you to peers. Clients put it in the address they dial, and " +
			"servers pass it to --allow. The key is kept in a directory that only its owner can read.",
		Example: "  weida identity\n  weida send \"weida://$(weida identity)@127.0.0.1:7443/logs\" < lines.txt",
	}
	flags.Register(cmd.Flags())
	asJSON := cmd.Flags().Bool("json", false, "print JSON")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		dir, err := flags.Dir()
		if err != nil {
			return err
		}
		source, err := flags.Open()
		if err != nil {
			return err
		}
		id, err := source.Current()
		if err != nil {
			return err
		}
		if *asJSON {
			return json.NewEncoder(cmd.OutOrStdout()).Encode(struct {
				Fingerprint weida.Fingerprint `json:"fingerprint"`
				Directory   string            `json:"directory"`
			}{id.Fingerprint(), dir})
		}
		_, err = fmt.Fprintln(cmd.OutOrStdout(), id.Fingerprint())
		return err
	}
	return cmd
}
