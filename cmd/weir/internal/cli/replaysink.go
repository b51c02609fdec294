package cli

import (
	"errors"
	"fmt"
	"strings"

	"github.com/weir-agent/weir/cmd/weir/internal/config"
	"github.com/weir-agent/weir/internal/setting"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/wab/vfs"
)

// destination is the sink of a replay. With --stdout, it only supplies the routes, and may be the zero value.
type destination struct {
	config *config.Config
	sink   *config.Sink
}

func (f *replayFlags) destination(cfg *config.Config) (destination, error) {
	if f.stdout && f.sink == "" {
		return destination{}, nil
	}
	if f.to != "" {
		// The variables describe the daemon: WEIR_SINK_URL would redirect the backfill to its sink.
		other, err := config.Load(setting.Source{File: f.to})
		if err != nil {
			return destination{}, fmt.Errorf("--to: %w", err)
		}
		cfg = &other
	}
	sink, err := chooseSink(cfg.AllSinks(), f.sink)
	switch {
	case err != nil || f.stdout:
	case sink.Type == "weida":
		err = fmt.Errorf("sink %s delivers to a hub or a broker, which would drop the replay as duplicates: run weir "+
			"replay at the last hop, the weir that delivers to the destination. To send from here directly, use --to",
			sink.Name)
	case sink.Unchosen() && !f.dryRun:
		err = errors.New("no sink is configured, and a replay does not write to the daemon's default file: pass the " +
			"daemon's --config or --sink-url, another sink with --to, or --stdout")
	case sink.Type == "discard" && !f.dryRun:
		err = fmt.Errorf("sink %s discards its records: use --to, --stdout or --dry-run", sink.Name)
	}
	return destination{cfg, sink}, err
}

// chooseSink never chooses several sinks, because those that lost nothing would get duplicates.
func chooseSink(all []*config.Sink, name string) (*config.Sink, error) {
	if len(all) == 1 && (name == "" || name == all[0].Type) {
		return all[0], nil
	}
	var names []string
	for _, s := range all {
		if s.Name == name {
			return s, nil
		}
		names = append(names, s.Name)
	}
	if name == "" {
		return nil, fmt.Errorf("there are several sinks: choose one of %s with --sink", strings.Join(names, ", "))
	}
	return nil, fmt.Errorf("--sink: there is no sink named %q; the configuration has %s", name, strings.Join(names, ", "))
}

func (d destination) sources(numbers config.Numbers) record.SourceSet {
	if d.sink == nil {
		return record.SourceSet{}
	}
	return d.config.SourcesFor(d.sink, numbers)
}

func (d destination) open() (sinks.Sink, error) {
	sink, err := d.sink.OpenForReplay()
	if errors.Is(err, vfs.ErrLocked) {
		return nil, fmt.Errorf("nothing was replayed, because the daemon or another replay is writing %s: use --stdout, "+
			"or --to with another file", d.sink.Target())
	}
	return sink, err
}

// duplicateWarning says what happens to the records that the destination still has, or "" if it skips them.
func (d destination) duplicateWarning() string {
	switch d.sink.Type {
	case "postgres", "mysql", "discard":
		return ""
	case "file":
		return "records that the file already has are appended as duplicates"
	case "s3":
		return "the batches may differ from the first delivery, so records that the bucket already has become " +
			"duplicates in new objects"
	case "nats":
		return "JetStream drops a record within the stream's duplicate window, even if its message was deleted, and " +
			"stores duplicates after it"
	}
	return "records that the destination already has become duplicates, unless it deduplicates by record id"
}
