package daemon

import (
	"context"
	"fmt"
	"log/slog"
	"slices"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/cmd/weir/internal/config"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sources/filesource"
)

// followFiles opens the file sources, which share their positions and one reader.
func (i *intake) followFiles(cfg config.Config, inputs []filesource.Input, log *slog.Logger) (err error) {
	if len(inputs) == 0 {
		return nil
	}
	shared := &inputs[0].Options
	shared.Observer = filesource.Observer{
		Failed:  func(err error) { log.Warn("cannot follow files; retrying", "error", err) },
		Problem: func(text string) { log.Warn("a path is not being followed", "reason", text) },
		Lost: func(l filesource.Loss) { // the message has the path, so that the log's limiter drops none
			log.Warn(l.String(), "file", l.Path, "read_until", l.Offset, "known_lost_bytes", l.Bytes)
			i.fileLost()
		},
		Reread: func(name string) {
			log.Warn("reading a file from its beginning, although it may be a copy of stored lines", "file", name)
		},
		Cut: func(path string) {
			log.Warn("stored an unfinished line, because its file was rotated or source.file.line_timeout has passed",
				"file", path)
		},
	}
	shared.LowSpace = i.lowSpace
	shared.Own = slices.Clone(shared.Own)
	for _, sink := range cfg.AllSinks() {
		if sink.Type == "file" {
			shared.Own = append(shared.Own, sink.Target())
		}
	}
	if i.files, err = filesource.NewShared(inputs...); err != nil {
		return err
	}
	i.all = append(i.all, i.files)
	for _, in := range inputs {
		log.Info("following files", "paths", fmt.Sprint(in.Options.Paths), "source", in.Name)
	}
	return nil
}

// scanFiles implements admin.Options.ScanFiles.
func (i *intake) scanFiles(ctx context.Context) error {
	if i.files == nil {
		return nil
	}
	return i.files.Scan(ctx)
}

// fileStatus describes the file sources. It returns nil if there is none.
func (i *intake) fileStatus() *admin.FileSource {
	if i.files == nil {
		return nil
	}
	s := i.files.Stats()
	sum := &admin.FileSource{Files: s.Files, UnreadBytes: s.UnreadBytes, Losses: s.Losses, LostBytes: s.LostBytes}
	sum.Rereads, sum.CutLines = s.Rereads, s.CutLines
	sum.WaitingBytes = s.WaitingBytes
	sum.DeletedBytes = s.DeletedBytes
	sum.UnfinishedLines = s.UnfinishedLines
	sum.Starting = !s.Scanned
	if s.Losses > 0 {
		sum.LastLoss = s.LastLoss.String()
	}
	for _, text := range s.Problems {
		sum.Problems = append(sum.Problems, sinks.CleanReason(text))
	}
	for _, in := range s.Inputs {
		sum.Sources = append(sum.Sources, admin.FollowedFiles(in))
	}
	return sum
}
