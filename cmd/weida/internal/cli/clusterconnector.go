//go:build cluster && (linux || darwin)

package cli

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/weir-agent/weir/cmd/internal/command"
	"github.com/weir-agent/weir/cmd/weida/internal/brokerapi"
	"github.com/weir-agent/weir/internal/secretfile"
	"github.com/weir-agent/weir/internal/units"
	"github.com/weir-agent/weir/weida/cluster"
)

// addConnectorCommands adds create and delete to `weida connector`.
func addConnectorCommands(connector *cobra.Command) {
	connector.AddCommand(newConnectorCreate(), newConnectorDelete())
}

func newConnectorCreate() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "create NAME",
		Short: "Feed a queue from another messaging system, or drain it into one",
		Long: "Creates a connector, and waits until it is connected. An address begins with mqtt://, amqp://, " +
			"amqp1://, nats://, kafka://, zmq:// or nng://; see docs/connectors.md. Password and certificate files " +
			"are read once, and their contents are stored on the nodes' disks.",
		Example: "  weida connector create sensors --queue /sensors --from mqtt://10.0.0.9/sensors/#\n" +
			"  weida connector create archive --queue /orders --to kafka://10.0.0.8/orders",
		Args: cobra.ExactArgs(1),
	}
	var spec cluster.ConnectorSpec
	cmd.Flags().StringVar(&spec.Queue, "queue", "", "path of the queue")
	cmd.Flags().StringVar(&spec.From, "from", "", "address to receive messages from")
	cmd.Flags().StringVar(&spec.To, "to", "", "address to send the queue's messages to")
	cmd.Flags().BoolVar(&spec.Listen, "listen", false, "zmq, nng: listen at the address, on the queue's owner")
	cmd.Flags().BoolVar(&spec.Lossy, "lossy", false, "accept message loss with a protocol that has no "+
		"acknowledgements")
	cmd.Flags().StringVar(&spec.Convert, "convert", "", "parts of a message to forward: labels, body or topic-frame "+
		"(default labels)")
	maxBytes := cmd.Flags().String("max-message-bytes", "", "maximum body size, like 4MiB (default no limit, or "+
		"1MiB from zmq and nng)")
	cmd.Flags().IntVar(&spec.MaxInFlight, "max-in-flight", 0, "maximum messages forwarded concurrently (default "+
		"256, or 16 per peer for zmq and nng)")
	cmd.Flags().IntVar(&spec.MaxConnections, "max-connections", 0, "with --listen: maximum connections (default 64)")
	login := &spec.Login
	cmd.Flags().StringVar(&login.SASL, "sasl", "", "SASL mechanism for Kafka: plain, scram-sha-256 or scram-sha-512 "+
		"(default plain)")
	files := map[string]*string{
		"password-file": &login.Password, "ca-file": &login.CA, "cert-file": &login.Cert, "key-file": &login.Key,
	}
	cmd.Flags().String("password-file", "", "file with the password of the user in the address")
	cmd.Flags().String("ca-file", "", "certificate authorities to trust instead of the system's, PEM")
	cmd.Flags().String("cert-file", "", "client certificate for mutual TLS (mTLS), PEM")
	cmd.Flags().String("key-file", "", "key of the client certificate, PEM")
	wait := cmd.Flags().Duration("wait", 30*time.Second, "how long to wait until it is connected; 0: do not wait")
	withClient(cmd, func(client *brokerapi.Client, args []string) error {
		spec.Name = args[0]
		if *maxBytes != "" {
			n, err := units.ParseSize(*maxBytes)
			if err != nil {
				return command.Usage(fmt.Errorf("--max-message-bytes: %w", err))
			}
			spec.MaxMessageBytes = int(n)
		}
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
					state = c.State()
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

func connectors(ctx context.Context, client *brokerapi.Client) (all []brokerapi.Connector, err error) {
	err = client.Do(ctx, http.MethodGet, "/api/v1/connectors", nil, &all)
	return all, err
}

func newConnectorDelete() *cobra.Command {
	return requestByName(&cobra.Command{Use: "delete NAME", Short: "Stop and delete a " +
		"connector"}, http.MethodDelete, "/api/v1/connectors")
}
