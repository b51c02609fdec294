package inventory

import (
	"slices"
	"strings"

	"github.com/weir-agent/weir/cmd/weir/internal/config"
	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/engine/account"
	"github.com/weir-agent/weir/engine/datadir"
	"github.com/weir-agent/weir/engine/sinkplan"
	"github.com/weir-agent/weir/internal/storage/quarantine"
	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/internal/storage/segment"
	"github.com/weir-agent/weir/wab/vfs"
)

// Hold returns why s must deliver nothing and how to proceed, or "" if s may deliver. It keeps the default sink from
// taking records that are meant for another destination:
//
//	sink                                     last run             records wait   result
//	has a type or a file                     any                  any            delivers
//	has neither                              used the same file   any            delivers
//	has neither, but another type's address  did not, or none     any            held
//	has neither, and is the only [sink]      did not              yes            held
//	any other                                did not, or none     any            delivers
//
// logHasRecords is called at most once.
func Hold(data vfs.FS, codec *segment.Codec, cfg *config.Config, s *config.Sink, logHasRecords func() bool) string {
	if !s.Unchosen() {
		return ""
	}
	entries, err := data.ReadDir(".")
	if err != nil {
		return "The data directory cannot be listed, so its records may belong to another sink. Set sink.type, " +
			"and restart weir"
	}
	usesLogCursor := cfg.CursorName(s) == config.LogCursor
	letters := findWaitingLetters(data, cfg.WAB.Dir, codec)
	hadOtherSinks := usesLogCursor && (hadSeveralSinks(data) || letters.fromEndpoint)
	if usedDefaultFile(entries) && !hadOtherSinks {
		return ""
	}
	if advice := s.MissingType(); advice != "" {
		return advice + ". To write the records to " + s.Target() + ` instead, set type = "file"`
	}
	recordsWait := func() bool { return letters.found || logHasRecords() || hasUnreadRecords(data, codec) }
	if usesLogCursor && recordsWait() {
		return "No sink is chosen, and the waiting records were stored for another sink. To deliver them there, " +
			"restart weir with the --config or --sink-url that it had. To write them to " + s.Target() +
			" instead, restart it with --sink file"
	}
	return ""
}

// usedDefaultFile also works for releases that write no file for datadir.RememberSink, as far as it can: wherever the default sink
// has run, it has left at least its lock file.
func usedDefaultFile(entries []vfs.Entry) bool {
	everUsed := slices.ContainsFunc(entries, func(e vfs.Entry) bool {
		return strings.HasPrefix(e.Name, config.DefaultFile)
	})
	return everUsed && !slices.ContainsFunc(entries, datadir.IsOtherSinkFile)
}

// hadSeveralSinks reports whether the last run had [[sink]] sections. A [sink] too can have a named cursor for a while.
func hadSeveralSinks(data vfs.FS) bool {
	_, named, _ := datadir.AllCursors(data) // opening the log reports the error
	if sinkplan.ReadRoster(data).HadOnlySink() {
		delete(named, config.DefaultName)
	}
	return len(named) > 0
}

// hasUnreadRecords reports whether there may be records that no backlog counts, since they are encrypted with a
// missing key or were skipped as unreadable.
func hasUnreadRecords(data vfs.FS, codec *segment.Codec) bool {
	missing, _ := datadir.Keys(data, codec, datadir.FirstGroup) // opening the log reports both errors
	reports, _ := quarantine.List(data)
	for _, r := range reports {
		if r.Unreadable {
			return true
		}
	}
	return len(missing) > 0
}

// LogHasRecords reports whether a log that is not open has undelivered records.
func LogHasRecords(data vfs.FS, codec *segment.Codec) bool {
	segments, _ := segfile.List(data) // opening the log reports the error
	return slices.ContainsFunc(segments, func(info segfile.Info) bool {
		log, _, _ := datadir.ShardCursors(data, info.Shard) // without a cursor, every record counts
		info.Codec = codec
		return hasRecordsFrom(data, info, log.Next)
	})
}

// waitingLetters describes the dead letters of all sinks. Final ones count too, since a requeue sends them to
// the sink that runs at the time.
type waitingLetters struct {
	found        bool
	fromEndpoint bool // a parked or requeued one has a status code, which a file never gives
}

func findWaitingLetters(data vfs.FS, dataDir string, codec *segment.Codec) (w waitingLetters) {
	err := eachQueue(data, dataDir, codec, func(_ string, queue *account.Stored) error { return w.add(queue) })
	if err != nil {
		w.found = true // an unreadable store may have some
	}
	return w
}

func (w *waitingLetters) add(queue *account.Stored) error {
	left := queue.Undelivered()
	if left.HasLetters() {
		w.found = true
	}
	if !left.HasWork() {
		return nil
	}
	for letter, err := range queue.All() {
		if err != nil {
			return err
		}
		if letter.Kind() != deadletter.Dead && letter.Status != 0 {
			w.fromEndpoint = true
			break
		}
	}
	return nil
}
