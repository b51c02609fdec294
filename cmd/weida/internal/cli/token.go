package cli

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/weir-agent/weir/internal/system/secretfile"
	"github.com/weir-agent/weir/weida/web"
)

func newToken() *cobra.Command {
	return &cobra.Command{
		Use:   "token FILE",
		Short: "Print the fingerprint of a browser's token, creating it on first use",
		Long: "Prints the fingerprint of the secret token in FILE, and creates the token if necessary. Browsers " +
			"authenticate with a token instead of a key. The fingerprint is not secret. Use it like a key's " +
			"fingerprint: in --allow, and in a broker's trust.clients, publish and consume.",
		Example: "  weida broker run --queue /orders --web-listen :443 --allow \"$(weida token dashboard.token)\"",
		Args:    cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			token, err := openToken(args[0])
			if err == nil {
				_, err = fmt.Fprintln(cmd.OutOrStdout(), web.TokenFingerprint(token))
			}
			return err
		},
	}
}

// openToken returns the token in a file, which it creates if necessary.
func openToken(name string) (string, error) {
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err == nil {
		token := rand.Text()
		_, err = fmt.Fprintln(f, token)
		return token, errors.Join(err, f.Sync(), f.Close())
	}
	if !errors.Is(err, fs.ErrExist) {
		return "", err
	}
	text, err := secretfile.Read(name)
	if err != nil {
		return "", err
	}
	token := strings.TrimSpace(string(text))
	if len(token) < 20 || len(token) > 512 || strings.ContainsAny(token, "\r\n\x00") {
		return "", fmt.Errorf("%s is not a token, which is one line of 20 to 512 bytes: name a new file to create one",
			name)
	}
	return token, nil
}
