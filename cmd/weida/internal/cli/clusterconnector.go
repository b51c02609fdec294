//go:build cluster && (linux || darwin)

package cli

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/weir-agent/weir/cmd/internal/command"
	"github.com/weir-agent/weir/cmd/weida/internal/brokerapi"
	"github.com/weir-agent/weir/internal/base/units"
	"github.com/weir-agent/weir/internal/system/secretfile"
)

// addConnectorCommands adds create, set and delete to `weida connector`.
func addConnectorCommands(connector *cobra.Command) {
	connector.AddCommand(newConnectorCreate(), newConnectorSet(), newConnectorDelete())
}

func newConnectorCreate() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "create NAME",
		Short: "Feed a queue from another messaging system, or drain it into one",
		Long: "Creates a connector, and waits until it is connected. An address begins with mqtt://, amqp://, " +
			"amqp1://, nats://, kafka://, zmq:// or nng://; see docs/weida/connectors.md. " +
			"Password and certificate files " +
			"are read once, and their contents are stored on the nodes' disks.",
		Example: "  weida connector create sensors --queue /sensors --from mqtt://10.0.0.9/sensors/#\n" +
			"  weida connector create archive --queue /orders --to kafka://10.0.0.8/orders",
		Args: cobra.ExactArgs(1),
	}
	queue := cmd.Flags().String("queue", "", "path of the queue")
	wait := connectorFlags(cmd)
	withClient(cmd, func(client *brokerapi.Client, args []string) error {
		fields, err := connectorFields(cmd)
		if err != nil {
			return err
		}
		fields["name"] = args[0]
		fields["queue"] = *queue
		if err := send(cmd.Context(), client, http.MethodPost, "/api/v1/connectors", fields); err != nil {
			return err
		}
		return waitConnected(cmd.Context(), client, args[0], *wait)
	})
	return cmd
}

func newConnectorSet() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "set NAME",
		Short: "Change the given settings of a connector in a cluster",
		Long: "Changes a connector, and waits until it has connected with the new settings. It keeps its queue, its " +
			"position and all other settings. An empty file name removes that password or certificate.",
		Example: "  weida connector set sensors --password-file new-password",
		Args:    cobra.ExactArgs(1),
	}
	wait := connectorFlags(cmd)
	withClient(cmd, func(client *brokerapi.Client, args []string) error {
		fields, err := connectorFields(cmd)
		if err != nil {
			return err
		}
		path := "/api/v1/connectors?" + url.Values{"name": args}.Encode()
		if err := send(cmd.Context(), client, http.MethodPatch, path, fields); err != nil {
			return err
		}
		return waitConnected(cmd.Context(), client, args[0], *wait)
	})
	return cmd
}

// connectorFlags registers the flags that create and set share, and returns the value of --wait.
func connectorFlags(cmd *cobra.Command) *time.Duration {
	f := cmd.Flags()
	f.String("from", "", "address to receive messages from")
	f.String("to", "", "address to send the queue's messages to")
	f.Bool("listen", false, "zmq, nng: listen at the address, on the queue's owner")
	f.Bool("lossy", false, "accept message loss with a protocol that has no acknowledgements")
	f.String("convert", "", "parts of a message to forward: labels, body or topic-frame (default labels)")
	f.String("max-message-bytes", "", "maximum body size, like 4MiB (default no limit, or 1MiB from zmq and nng)")
	f.Int("max-in-flight", 0, "maximum messages forwarded concurrently (default 256, or 16 per peer for zmq and nng)")
	f.Int("max-connections", 0, "with --listen: maximum connections (default 64)")
	f.String("sasl", "", "SASL mechanism for Kafka: plain, scram-sha-256 or scram-sha-512 (default plain)")
	f.String("password-file", "", "file with the password of the user in the address")
	f.String("ca-file", "", "certificate authorities to trust instead of the system's, PEM")
	f.String("cert-file", "", "client certificate for mutual TLS (mTLS), PEM")
	f.String("key-file", "", "key of the client certificate, PEM")
	return f.Duration("wait", 30*time.Second, "how long to wait until it is connected; 0: do not wait")
}

// connectorFields returns the fields of a cluster.ConnectorSpec that are set on the command line, by JSON key.
func connectorFields(cmd *cobra.Command) (map[string]any, error) {
	fields, login := map[string]any{}, map[string]any{}
	var failures []error
	cmd.Flags().Visit(func(f *pflag.Flag) {
		key, text := strings.ReplaceAll(f.Name, "-", "_"), f.Value.String()
		var err error
		switch f.Name {
		case "from", "to", "convert":
			fields[key] = text
		case "listen", "lossy":
			fields[key], err = cmd.Flags().GetBool(f.Name)
		case "max-in-flight", "max-connections":
			fields[key], err = cmd.Flags().GetInt(f.Name)
		case "max-message-bytes":
			if fields[key], err = units.ParseSize(cmp.Or(text, "0")); err != nil {
				err = command.Usage(fmt.Errorf("--%s: %w", f.Name, err))
			}
		case "sasl":
			login[key] = text
		case "password-file", "ca-file", "cert-file", "key-file":
			login[strings.TrimSuffix(f.Name, "-file")], err = readSecret(f.Name, text)
		}
		failures = append(failures, err)
	})
	if len(login) > 0 {
		fields["login"] = login
	}
	return fields, cmp.Or(failures...)
}

// readSecret reads the file named by a flag, if any, and strips trailing newlines.
func readSecret(flag, name string) (string, error) {
	if name == "" {
		return "", nil
	}
	content, err := secretfile.Read(name)
	if err != nil {
		return "", fmt.Errorf("--%s: %w", flag, err)
	}
	secret := strings.TrimRight(string(content), "\r\n")
	if secret == "" {
		return "", fmt.Errorf("--%s: %s is empty", flag, name)
	}
	return secret, nil
}

// waitConnected waits until a connector is connected with its current spec, unless limit is 0.
func waitConnected(ctx context.Context, client *brokerapi.Client, name string, limit time.Duration) error {
	if limit == 0 {
		return nil
	}
	state := ""
	return poll(ctx, limit, func() (bool, error) {
		all, err := connectors(ctx, client)
		for _, c := range all {
			if c.Connector.Spec.Name == name {
				state = c.State()
				return c.Ready(), nil
			}
		}
		return false, err
	}, func() error {
		return fmt.Errorf("connector %s is not connected after %v and is still retrying: %s", name, limit, state)
	})
}

func connectors(ctx context.Context, client *brokerapi.Client) (all []brokerapi.Connector, err error) {
	err = client.Do(ctx, http.MethodGet, "/api/v1/connectors", nil, &all)
	return all, err
}

func newConnectorDelete() *cobra.Command {
	return requestByName(&cobra.Command{Use: "delete NAME", Short: "Stop and delete a " +
		"connector"}, http.MethodDelete, "/api/v1/connectors")
}
