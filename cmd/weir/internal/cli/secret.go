package cli

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/weir-agent/weir/internal/format/signing"
)

func newSecret(s streams) *cobra.Command {
	cmd := &cobra.Command{Use: "secret", Short: "Generate secrets that sign webhooks"}
	cmd.AddCommand(&cobra.Command{
		Use: "generate", Short: "Print a new secret for sink.http.signing_secret_file",
		Long: "Prints 32 random bytes in the form that Standard Webhooks specifies: whsec_ and base64. To rotate a " +
			"secret, append the new one to the file, reload, and remove the old one once the receiver has switched.",
		Args:    cobra.NoArgs,
		Example: "  umask 077\n  weir secret generate >>signing.secret",
		RunE: func(*cobra.Command, []string) error {
			_, err := fmt.Fprintln(s.out, signing.NewSecret())
			return err
		},
	})
	return cmd
}
