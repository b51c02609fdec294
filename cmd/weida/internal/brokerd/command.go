package brokerd

import (
	"log/slog"
	"os"
	"reflect"
	"slices"

	"github.com/spf13/cobra"

	"github.com/weir-agent/weir/cmd/internal/command"
	"github.com/weir-agent/weir/cmd/internal/service"
	"github.com/weir-agent/weir/internal/setting"
)

// Command returns `weida broker`.
func Command() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "broker",
		Short: "Run a broker: queues that keep messages until a consumer has processed them",
	}
	cmd.AddCommand(newRun(), newConfig())
	return cmd
}

func configuration() command.Config {
	return command.Config{
		Program: "weida broker run", FileName: "broker.toml", New: func() setting.Config { return new(Config) },
		File:     func(*cobra.Command) string { return os.Getenv("WEIDA_CONFIG") },
		FileHelp: "default from WEIDA_CONFIG; config init writes one with all keys",
	}
}

func newRun() *cobra.Command {
	cmd := &cobra.Command{
		Use:   "run",
		Short: "Run the broker in the foreground",
		Long: "Runs the broker, and prints the addresses of its queues once it is ready.\n\n" +
			"After SIGTERM or an interrupt, it rejects new messages and gives consumers shutdown_timeout to " +
			"settle theirs. A second signal exits at once, and loses nothing that is on disk. SIGHUP reloads " +
			"the configuration.",
		Example: "  weida broker run --queue /logs --anybody\n  weida broker run --config broker.toml",
	}
	source := configuration().Source(cmd)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		load := func() (*Config, error) {
			c := new(Config)
			return c, command.Usage(Load(c, source()))
		}
		c, err := load()
		if err != nil {
			return err
		}
		level := new(slog.LevelVar)
		service.SetLevel(level, c.Log.Level)
		log := service.NewLogger(cmd.ErrOrStderr(), c.Log.Format, level)
		ctx, stop := command.UntilSignal(cmd.Context())
		defer stop()
		active := c
		reloads := service.OnHangup(ctx, func() {
			next, err := load()
			if err != nil {
				log.Error("the configuration is invalid; nothing was changed", "error", err)
				return
			}
			changed, restart := setting.Update(active, next)
			if !reflect.DeepEqual(active.Queues, next.Queues) {
				restart, next.Queues = append(restart, "queue"), active.Queues
			}
			if !slices.Equal(active.Connectors, next.Connectors) {
				restart, next.Connectors = append(restart, "connector"), active.Connectors
			}
			active = next
			service.SetLevel(level, next.Log.Level)
			log.Info("configuration reloaded", "changed", changed, "need_restart", restart)
		})
		err = Run(ctx, *c, cmd.OutOrStdout(), log)
		stop()
		reloads()
		return err
	}
	return cmd
}

// newConfig returns the config command. For backward compatibility, running it without a subcommand
// prints the template, or checks a file with --check.
func newConfig() *cobra.Command {
	cmd := configuration().Command()
	check := cmd.Flags().String("check", "", "file to check")
	_ = cmd.Flags().MarkHidden("check") // the flag exists
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if *check == "" {
			return setting.Template(cmd.OutOrStdout(), new(Config))
		}
		if err := Load(new(Config), setting.Source{File: *check}); err != nil {
			return command.Usage(err)
		}
		cmd.PrintErrln(*check + ": no errors")
		return nil
	}
	return cmd
}
