//go:build linux || darwin

package cli

import (
	"encoding/json"
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"text/tabwriter"
	"unicode"

	"github.com/spf13/cobra"

	"github.com/weir-agent/weir/cmd/weida/internal/brokerapi"
)

// newConnector returns `weida connector`. Package clustercmd adds create and delete.
func newConnector() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "connector",
		Short: "Forward messages between queues and MQTT, AMQP, NATS, Kafka, ZeroMQ or NNG",
		Long: "A connector feeds a queue from another messaging system, or drains it into one. A single broker " +
			"has a [[connector]] table for each in its configuration.",
	}
	cmd.AddCommand(newConnectorList())
	return cmd
}

func newConnectorList() *cobra.Command {
	cmd := &cobra.Command{Use: "list", Short: "List the connectors and their states", Args: cobra.NoArgs}
	asJSON := cmd.Flags().Bool("json", false, "print JSON")
	admin := cmd.Flags().String("admin", filepath.Join("weida-data", "admin.sock"),
		"the broker's admin socket")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		var raw json.RawMessage
		if err := brokerapi.NewClient(*admin).Do(cmd.Context(), http.MethodGet, "/api/v1/connectors", nil,
			&raw); err != nil {
			return err
		}
		if *asJSON {
			return json.NewEncoder(cmd.OutOrStdout()).Encode(raw)
		}
		var all []brokerapi.Connector
		if err := json.Unmarshal(raw, &all); err != nil {
			return err
		}
		w := tabwriter.NewWriter(cmd.OutOrStdout(), 0, 0, 2, ' ', 0)
		fmt.Fprintln(w, "CONNECTOR\tQUEUE\tDIRECTION\tADDRESS\tSTATE")
		for _, c := range all {
			spec, direction := c.Connector.Spec, "to"
			if spec.From != "" {
				direction = "from"
			}
			fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\n", spec.Name, spec.Queue, direction, spec.From+spec.To,
				strings.Map(printable, c.State()))
		}
		return w.Flush()
	}
	return cmd
}

// printable keeps a server's error text from controlling the terminal.
func printable(r rune) rune {
	if unicode.IsControl(r) {
		return ' '
	}
	return r
}
