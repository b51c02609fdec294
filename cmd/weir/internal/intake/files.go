package intake

import (
	"context"
	"fmt"
	"slices"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/internal/format/opening"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sources/filesource"
)

func formOfFile(o *filesource.Options) opening.Form {
	if o.Format == filesource.FormatJSON {
		return opening.FileLine
	}
	return opening.Payload
}

// addFileInput leaves it to followFiles to open the source.
func addFileInput(h host, o filesource.Options) (opened, error) {
	if h.Form == opening.LineText {
		o.Format = filesource.FormatJSON
	}
	h.intake.fileInputs = append(h.intake.fileInputs, filesource.Input{Name: h.Name, Options: o, Log: h.Route("")})
	return opened{}, nil
}

// followFiles opens the file sources, which share their positions and one reader.
func (i *Intake) followFiles(inputs []filesource.Input) (err error) {
	if len(inputs) == 0 {
		return nil
	}
	log := i.Logger
	shared := &inputs[0].Options
	shared.Observer = filesource.Observer{
		Failed:  func(err error) { log.Warn("cannot follow files; retrying", "error", err) },
		Problem: func(text string) { log.Warn("a path is not being followed", "reason", text) },
		Lost: func(l filesource.Loss) { // the message has the path, so that the log's limiter drops none
			log.Warn(l.String(), "file", l.Path, "read_until", l.Offset, "known_lost_bytes", l.Bytes)
			i.FileLost()
		},
		Reread: func(name string) {
			log.Warn("reading a file from its beginning, although it may be a copy of stored lines", "file", name)
		},
		Cut: func(path string) {
			log.Warn("stored an unfinished line, because its file was rotated or source.file.line_timeout has passed",
				"file", path)
		},
	}
	shared.LowSpace = i.Log.LowSpace
	shared.Own = slices.Concat(shared.Own, i.SinkFiles)
	if i.files, err = filesource.NewShared(inputs...); err != nil {
		return err
	}
	i.all = append(i.all, i.files)
	for _, in := range inputs {
		log.Info("following files", "paths", fmt.Sprint(in.Options.Paths), "source", in.Name)
	}
	return nil
}

// ScanFiles implements admin.Options.ScanFiles.
func (i *Intake) ScanFiles(ctx context.Context) error {
	if i.files == nil {
		return nil
	}
	return i.files.Scan(ctx)
}

// fileStatus describes the file sources. It returns nil if there is none.
func (i *Intake) fileStatus() *admin.FileSource {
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
