//go:build cluster

package clustercmd

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/weir-agent/weir/cmd/weida/internal/brokerapi"
	"github.com/weir-agent/weir/internal/secretfile"
	"github.com/weir-agent/weir/weida/cluster"
)

func newConnector() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "connector",
		Short: "Forward messages between a cluster's queues and MQTT, AMQP, NATS or Kafka",
	}
	cmd.AddCommand(newConnectorCreate(), newConnectors(), newConnectorDelete())
	return cmd
}

func newConnectorCreate() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "create NAME",
		Short: "Feed a queue from another messaging system, or drain it into one",
		Long: "Creates a connector, and waits until it is connected. An address is mqtt://HOST/TOPIC, " +
			"amqp://HOST/QUEUE, nats://HOST/SUBJECT or kafka://HOST/TOPIC, with USER@ before the host and +tls " +
			"after the scheme if needed. The files are read once, and their contents are stored on the nodes' " +
			"disks.",
		Example: "  weida connector create sensors --queue /sensors --from mqtt://10.0.0.9/sensors/#\n" +
			"  weida connector create archive --queue /orders --to kafka://10.0.0.8/orders",
		Args: cobra.ExactArgs(1),
	}
	var spec cluster.ConnectorSpec
	cmd.Flags().StringVar(&spec.Queue, "queue", "", "path of the queue")
	cmd.Flags().StringVar(&spec.From, "from", "", "address to receive messages from")
	cmd.Flags().StringVar(&spec.To, "to", "", "address to send the queue's messages to")
	login := &spec.Login
	cmd.Flags().StringVar(&login.SASL, "sasl", "", "how to log in to Kafka: plain, scram-sha-256 or scram-sha-512 "+
		"(default plain)")
	files := map[string]*string{
		"password-file": &login.Password, "ca-file": &login.CA, "cert-file": &login.Cert, "key-file": &login.Key,
	}
	cmd.Flags().String("password-file", "", "file with the password of the user in the address")
	cmd.Flags().String("ca-file", "", "certificate authorities to trust instead of the system's, PEM")
	cmd.Flags().String("cert-file", "", "client certificate, PEM")
	cmd.Flags().String("key-file", "", "key of the client certificate, PEM")
	wait := cmd.Flags().Duration("wait", 30*time.Second, "how long to wait until it is connected; 0: do not wait")
	withClient(cmd, func(client *brokerapi.Client, args []string) error {
		spec.Name = args[0]
		for flag, content := range files {
			if err := readFile(cmd, flag, content); err != nil {
				return err
			}
		}
		if err := send(cmd.Context(), client, http.MethodPost, "/api/v1/connectors", spec); err != nil || *wait == 0 {
			return err
		}
		state := ""
		return poll(cmd.Context(), *wait, func() (bool, error) {
			all, err := connectors(cmd.Context(), client)
			for _, c := range all {
				if c.Connector.Spec.Name == spec.Name {
					state = connectorState(&c)
					return c.Ready(), nil
				}
			}
			return false, err
		}, func() error {
			return fmt.Errorf(
				"connector %s is not connected after %v and is still retrying: %s", spec.Name, *wait, state)
		})
	})
	return cmd
}

// readFile reads the file named by a flag and strips trailing newlines.
func readFile(cmd *cobra.Command, flag string, to *string) error {
	name, err := cmd.Flags().GetString(flag)
	if err != nil || name == "" {
		return err
	}
	content, err := secretfile.Read(name)
	if err != nil {
		return fmt.Errorf("--%s: %w", flag, err)
	}
	if *to = strings.TrimRight(string(content), "\r\n"); *to == "" {
		return fmt.Errorf("--%s: %s is empty", flag, name)
	}
	return nil
}

func connectors(ctx context.Context, client *brokerapi.Client) (all []cluster.ConnectorResource, err error) {
	err = client.Do(ctx, http.MethodGet, "/api/v1/connectors", nil, &all)
	return all, err
}

func connectorState(c *cluster.ConnectorResource) string {
	switch s := c.Status; {
	case c.Ready():
		return cluster.Ready + " on " + s.Owner
	case s.Reason != "":
		return s.Phase + ": " + s.Reason
	default:
		return cluster.Pending
	}
}

func newConnectors() *cobra.Command {
	cmd := &cobra.Command{Use: "list", Short: "List the connectors and their states", Args: cobra.NoArgs}
	asJSON := cmd.Flags().Bool("json", false, "print JSON")
	withClient(cmd, func(client *brokerapi.Client, _ []string) error {
		all, err := connectors(cmd.Context(), client)
		if err != nil {
			return err
		}
		if *asJSON {
			return json.NewEncoder(cmd.OutOrStdout()).Encode(all)
		}
		w := tabwriter.NewWriter(cmd.OutOrStdout(), 0, 0, 2, ' ', 0)
		fmt.Fprintln(w, "CONNECTOR\tQUEUE\tDIRECTION\tADDRESS\tSTATE")
		for _, c := range all {
			spec, direction := c.Connector.Spec, "to"
			if spec.From != "" {
				direction = "from"
			}
			fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\n", spec.Name, spec.Queue, direction, spec.Address(), connectorState(&c))
		}
		return w.Flush()
	})
	return cmd
}

func newConnectorDelete() *cobra.Command {
	return requestByName(&cobra.Command{Use: "delete NAME", Short: "Stop and delete a " +
		"connector"}, http.MethodDelete, "/api/v1/connectors")
}
