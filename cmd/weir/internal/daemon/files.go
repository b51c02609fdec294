package daemon

import (
	"cmp"
	"fmt"
	"log/slog"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/cmd/weir/internal/config"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sources"
	"github.com/weir-agent/weir/sources/filesource"
)

// followFiles opens a file source.
func (i *intake) followFiles(all config.Config, opts filesource.Options, to sources.Log, log *slog.Logger) error {
	opts.Observer = filesource.Observer{
		Failed:  func(err error) { log.Warn("cannot follow files; retrying", "error", err) },
		Problem: func(text string) { log.Warn("a path is not being followed", "reason", text) },
		Lost: func(l filesource.Loss) { // the message has the path, so that the log's limiter drops none
			log.Warn(l.String(), "file", l.Path, "read_until", l.Offset, "known_lost_bytes", l.Bytes)
		},
	}
	opts.Own = append([]string(nil), opts.Own...)
	for _, sink := range all.Sinks {
		if sink.Type == "file" {
			opts.Own = append(opts.Own, sink.Target())
		}
	}
	s, err := filesource.New(opts, to)
	if err != nil {
		return err
	}
	i.all, i.files = append(i.all, s), append(i.files, s)
	log.Info("following files", "paths", fmt.Sprint(opts.Paths))
	return nil
}

// fileStatus adds up the file sources. It returns nil if there is none.
func (i *intake) fileStatus() (sum *admin.FileSource) {
	for _, source := range i.files {
		s := source.Stats()
		sum = cmp.Or(sum, new(admin.FileSource))
		sum.Files, sum.UnreadBytes = sum.Files+s.Files, sum.UnreadBytes+s.UnreadBytes
		if sum.Losses, sum.LostBytes = sum.Losses+s.Losses, sum.LostBytes+s.LostBytes; s.Losses > 0 {
			sum.LastLoss = s.LastLoss.String()
		}
		for _, text := range s.Problems {
			sum.Problems = append(sum.Problems, sinks.CleanReason(text))
		}
	}
	return sum
}

// fileWarnings returns what an operator should know about the followed files.
func fileWarnings(f *admin.FileSource) (warnings []string) {
	if f == nil {
		return nil
	}
	if f.Losses > 0 {
		warnings = append(warnings, fmt.Sprintf("followed files may have lost lines; reports since startup: %d, the "+
			"last: %s", f.Losses, f.LastLoss))
	}
	for _, text := range f.Problems {
		warnings = append(warnings, "source.file: "+text)
	}
	return warnings
}
