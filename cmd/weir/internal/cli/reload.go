package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"

	"github.com/spf13/cobra"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/internal/base/units"
)

func newReload(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use: "reload", Short: "Reload the daemon's configuration",
		Example: "  weir reload\n  weir config check --config /etc/weir/weir.toml && weir reload",
		Long: "Applies the settings that can change at run time, including the size limits, and retries failed " +
			"deliveries immediately. An invalid configuration changes nothing. If a setting needs a restart, or a " +
			"secret is invalid, the command applies all else, and then exits with status 1. SIGHUP has the same " +
			"effect. A failed reload or a pending restart also appears in weir status.",
	}
	asJSON := cmd.Flags().Bool("json", false, "print JSON")
	withDaemonDespiteFaults(cmd, func(ctx context.Context, c *adminClient, faults error) error {
		// The daemon reads even an invalid file, so that its status shows the failure.
		body, err := c.request(ctx, http.MethodPost, "/api/v1/reload", nil)
		if err != nil {
			return cmp.Or(faults, err)
		}
		var res admin.ReloadResult
		if err := json.Unmarshal(body, &res); err != nil {
			return fmt.Errorf("decode the daemon's response: %w", err)
		}
		if *asJSON {
			_, err := s.out.Write(body)
			return cmp.Or(err, unapplied(res))
		}
		if len(res.Changed) > 0 {
			fmt.Fprintf(s.out, "changed: %s\n", strings.Join(res.Changed, ", "))
		} else if len(res.NeedRestart)+len(res.Secrets)+len(res.InvalidSecrets) == 0 {
			fmt.Fprintln(s.out, "nothing to change in the configuration; any failed delivery is retried now")
			fmt.Fprintln(s.err, "hint: if you have changed an environment variable, restart weir instead")
		}
		if len(res.Secrets) > 0 {
			fmt.Fprintf(s.out, "applied the new secret in: %s\n", strings.Join(res.Secrets, ", "))
		}
		for _, problem := range res.Warnings {
			fmt.Fprintf(s.err, "warning: %s\n", problem)
		}
		if res.Deletes != "" {
			fmt.Fprintf(s.out, "the change deletes %s\n", res.Deletes)
		}
		if len(res.NeedRestart) > 0 {
			fmt.Fprintf(s.out, "changed in the configuration, needs a restart: %s\n",
				strings.Join(res.NeedRestart, ", "))
		}
		return unapplied(res)
	})
	return cmd
}

// unapplied returns an error if the daemon does not run with all that its configuration says.
func unapplied(res admin.ReloadResult) error {
	var all []error
	if n := len(res.NeedRestart); n > 0 {
		all = append(all, fmt.Errorf("the reload has not applied %s: restart weir, or undo the change of %s",
			units.Count(n, "setting"), strings.Join(res.NeedRestart, ", ")))
	}
	if n := len(res.InvalidSecrets); n > 0 {
		all = append(all, fmt.Errorf("the reload has not applied %s: %s. Correct that, and reload again",
			units.Count(n, "secret"), strings.Join(res.InvalidSecrets, ". ")))
	}
	return errors.Join(all...)
}
