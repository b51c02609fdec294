package cli

import (
	"net/url"

	"github.com/spf13/cobra"

	"github.com/weir-agent/weir/cmd/weir/internal/config"
	"github.com/weir-agent/weir/cmd/weir/internal/inventory"
)

// sinkNameFlag adds a flag that selects one of several sinks.
func sinkNameFlag(cmd *cobra.Command) *string {
	return cmd.Flags().String("sink-name", "", "name of the sink, if there are several (default: all)")
}

// presentName returns the configured sink that a name stands for, which may be that of a sink before it was renamed.
func presentName(cfg *config.Config, name string) string {
	if name == "" || cfg.HasSink(name) {
		return name
	}
	return inventory.PresentName(cfg.WAB.Dir, name)
}

func newDrain(s streams) *cobra.Command {
	cmd := &cobra.Command{Use: "drain", Short: "Pause delivery, resume it, or wait until it is done"}
	for _, verb := range []struct{ use, short string }{
		{"pause", "Stop delivering; pushes are still accepted"},
		{"resume", "Resume delivery"},
	} {
		sub := &cobra.Command{Use: verb.use, Short: verb.short, Example: "  weir drain " + verb.use}
		sink := sinkNameFlag(sub)
		postAndPrint(sub, s, func() string { return "/api/v1/drain/" + verb.use + "?sink=" + url.QueryEscape(*sink) })
		cmd.AddCommand(sub)
	}
	cmd.AddCommand(newDrainWait(s), newDrainSetAside(s), newDrainSkipUnreadable(s), newDrainDiscard(s),
		newDrainAdopt(s))
	return cmd
}

func newDrainSetAside(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use: "set-aside ID", Short: "Move a record that blocks delivery to the dead-letter queue",
		Long: "Makes a dead letter of a failing record that is still in the WAL, so that delivery continues. Such a " +
			"record blocks its shard with drain.never_overtake, or its key with drain.order_key, and weir status " +
			"shows its id. With both settings, the key continues only when you also drop the dead letter. For a " +
			"record that is already in the dead-letter queue, use weir deadletter drop. An id prefix is enough.",
		Example: "  weir drain set-aside 5feceb66ffc8",
		Args:    cobra.ExactArgs(1),
	}
	sink := sinkNameFlag(cmd)
	postAndPrint(cmd, s, func() string {
		return "/api/v1/drain/set-aside?" + url.Values{"sink": {*sink}, "id": {cmd.Flags().Arg(0)}}.Encode()
	})
	return cmd
}

func newDrainSkipUnreadable(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use: "skip-unreadable", Short: "Stop waiting for records that cannot be read",
		Long: "Lets all sinks go on without the records that a read error or a missing key hides at present. Without " +
			"this command, they wait for wab.read_timeout, or without a limit if a sink has drain.never_overtake. " +
			"Nothing is deleted: records that become readable again are delivered then, out of order.",
		Example: "  weir drain skip-unreadable",
	}
	postAndPrint(cmd, s, func() string { return "/api/v1/drain/skip-unreadable" })
	return cmd
}

func newDrainAdopt(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use: "adopt BACKLOG", Short: "Deliver a backlog in the bucket that is for another destination",
		Long: "Lets this weir adopt a backlog in the hand-off's bucket although its sink had another destination, as " +
			"after an endpoint has moved. The records go to this weir's sink of the same name and type. Give a " +
			"backlog's whole name, or the part before the dot for all backlogs of that destination; weir status shows " +
			"it. The command covers the backlogs that exist now, and lasts until weir stops.",
		Example: "  weir drain adopt default-httpx5feceb66ffc8",
		Args:    cobra.ExactArgs(1),
	}
	postAndPrint(cmd, s, func() string { return "/api/v1/handoff/adopt?backlog=" + url.QueryEscape(cmd.Flags().Arg(0)) })
	return cmd
}
