package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/weir-agent/weir/cmd/internal/command"
	"github.com/weir-agent/weir/cmd/weir/internal/replay"
	"github.com/weir-agent/weir/internal/base/shell"
)

const (
	// A remainder that is longer than maxInlineResume is saved in a file, and passed as --resume=@FILE.
	maxInlineResume = 1000
	maxResumeBytes  = 256 << 20
	resumePattern   = "replay-*.resume"
)

// untilSignalOrHangup is like command.UntilSignal, and also ends when the terminal goes away. hungUp reports that.
func untilSignalOrHangup(ctx context.Context) (_ context.Context, hungUp func() bool, stop func()) {
	hangup, stopHangup := context.WithCancel(ctx)
	if !signal.Ignored(syscall.SIGHUP) { // nohup asks for the replay to go on
		stopHangup()
		// The handler stays until the end, because both the shell and the kernel may send the signal.
		hangup, stopHangup = signal.NotifyContext(ctx, syscall.SIGHUP)
	}
	either, stopSignals := command.UntilSignal(hangup)
	hungUp = func() bool { return hangup.Err() != nil }
	return either, hungUp, func() {
		stopSignals()
		stopHangup()
	}
}

// surviveBrokenPipes keeps a replay running when nothing reads its messages any more.
func surviveBrokenPipes() (stop func()) {
	ignored := make(chan os.Signal, 1)
	signal.Notify(ignored, syscall.SIGPIPE)
	return func() { signal.Stop(ignored) }
}

// parseResume parses the value of --resume.
func parseResume(value string) (replay.Remainder, error) {
	path, isFile := strings.CutPrefix(value, "@")
	if !isFile {
		return replay.ParseRemainder(value)
	}
	file, err := os.Open(path)
	if errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("%w; a replay deletes the file that it has continued from, so use the command that it "+
			"printed last", err)
	}
	if err != nil {
		return nil, err
	}
	defer file.Close() // read-only
	content, err := io.ReadAll(io.LimitReader(file, maxResumeBytes+1))
	if err != nil {
		return nil, err
	}
	if len(content) > maxResumeBytes {
		return nil, fmt.Errorf("%s has more than %d bytes", path, maxResumeBytes)
	}
	// The ranges are the last line. Without its end, the file was cut short, and some of them are missing.
	text := strings.TrimSpace(strings.TrimPrefix(string(content), "\ufeff"))
	ranges, whole := strings.CutSuffix(text[strings.LastIndexByte(text, '\n')+1:], ";")
	if !whole {
		return nil, fmt.Errorf("%s is incomplete, or was not written by weir replay", path)
	}
	return replay.ParseRemainder(ranges)
}

// saveResume stores a remainder in a new file, and returns the command that continues from it. base is that command
// without --resume. The file also shows the command, for an operator whose terminal is gone.
func saveResume(dataDir, base string, left replay.Remainder) (line string, err error) {
	for _, dir := range []string{dataDir, os.TempDir()} {
		line, err = saveResumeIn(dir, base, left)
		if err == nil {
			break
		}
	}
	return line, err
}

func saveResumeIn(dir, base string, left replay.Remainder) (line string, err error) {
	dir, err = filepath.Abs(dir)
	if err != nil {
		return "", err
	}
	file, err := os.CreateTemp(dir, resumePattern)
	if err != nil {
		return "", err
	}
	line = base + " --resume=" + shell.Word("@"+file.Name())
	_, err = fmt.Fprintf(file, "# To continue, run:\n# %s\n%v;\n", line, left)
	if err = errors.Join(err, file.Sync(), file.Close()); err != nil {
		return "", errors.Join(err, os.Remove(file.Name()))
	}
	return line, nil
}

// removeResume deletes the file in the value of --resume if a replay made it. Continuing from it again would send
// duplicates.
func removeResume(value string) {
	path, isFile := strings.CutPrefix(value, "@")
	if ours, _ := filepath.Match(resumePattern, filepath.Base(path)); isFile && ours {
		_ = os.Remove(path) // the next replay points out a file that stays
	}
}

// printUnfinished points out the replays that were never continued.
func printUnfinished(w io.Writer, dataDir string) {
	entries, _ := os.ReadDir(dataDir) // the plan has read the directory
	for _, e := range entries {
		if ours, _ := filepath.Match(resumePattern, e.Name()); ours {
			fmt.Fprintf(w, "note: an earlier replay is unfinished. %s has the command that continues it; delete the "+
				"file if you do not need it\n", filepath.Join(dataDir, e.Name()))
		}
	}
}
