package cli

import (
	"fmt"
	"io"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/weir-agent/weir/cmd/internal/command"
	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/cmd/weir/internal/replay"
	"github.com/weir-agent/weir/internal/units"
)

// printPlan says what is about to happen, while the user can still interrupt it.
func (f *replayFlags) printPlan(w io.Writer, plan *replay.Plan, to destination, o replay.Options) {
	since, until := "the oldest retained record", "now"
	if !o.Since.IsZero() {
		since = o.Since.Format(time.RFC3339)
	}
	if !o.Until.IsZero() {
		until = o.Until.Format(time.RFC3339)
	}
	fmt.Fprintf(w, "range: from %s until %s\n", since, until)
	if !f.stdout {
		fmt.Fprintf(w, "sink %s: %s %s\n", to.sink.Name, to.sink.Type, to.sink.Target())
		if text := to.duplicateWarning(); text != "" {
			fmt.Fprintln(w, "warning:", text)
		}
	}
	if !plan.Retains {
		fmt.Fprintln(w, `warning: wab.retention is off, so weir deletes delivered records. To keep them, set `+
			`retention = "24h" in [wab], and run: weir reload`)
	}
	if len(plan.Missing) > 0 {
		fmt.Fprintln(w, "warning: a part of the range is not available; continuing with the rest")
	}
}

// printResult returns an error unless the whole range was replayed.
func (f *replayFlags) printResult(cmd *cobra.Command, s streams, plan *replay.Plan, r replay.Result,
	o replay.Options,
) error {
	records := units.Count(r.Records, "record")
	switch {
	case f.dryRun:
		fmt.Fprintf(s.out, "would replay %s, %s\n", records, units.RoundSize(int64(r.Bytes)))
	case f.stdout:
		fmt.Fprintln(s.err, "printed", records)
	default:
		fmt.Fprintln(s.out, "replayed", records)
	}
	printUndelivered(s.err, plan.Undelivered)
	problems := slices.Concat(plan.Missing, r.Problems)
	if len(problems) == 0 && len(r.Remainder) == 0 {
		rangeIsEmpty := r.Records == 0 && plan.Undelivered == replay.Undelivered{}
		if rangeIsEmpty && !o.Since.IsZero() {
			fmt.Fprintln(s.err, "warning: no record matches. Check the dates and the time zone; "+
				"weir status shows how far back a replay reaches")
		}
		return nil
	}
	fmt.Fprintln(s.err, "weir: the replay is incomplete:")
	for _, text := range problems {
		fmt.Fprintln(s.err, " ", text)
	}
	if len(r.Remainder) > 0 && !f.dryRun {
		fmt.Fprintf(s.err, "To continue with the records that are left, run:\n  %s\n", continuation(cmd, o, r.Remainder))
	}
	return command.ErrSilent
}

func printUndelivered(w io.Writer, u replay.Undelivered) {
	var parts []string
	if u.Waiting > 0 {
		parts = append(parts, units.Count(u.Waiting, "record")+" that the daemon has yet to deliver")
	}
	if u.DeadLetters > 0 {
		parts = append(parts, units.Count(u.DeadLetters, "record")+" in the dead-letter queue")
	}
	if u.GivenUp > 0 {
		parts = append(parts, units.Count(u.GivenUp, "discarded, dropped or expired record"))
	}
	if len(parts) > 0 {
		fmt.Fprintf(w, "left out: %s. To send those too, pass --include-undelivered\n", strings.Join(parts, "; "))
	}
}

// continuation returns the command line for the remainder. Its times are absolute, so that the range does not move.
func continuation(cmd *cobra.Command, o replay.Options, left replay.Remainder) string {
	words := []string{cmd.CommandPath()}
	cmd.Flags().Visit(func(f *pflag.Flag) {
		values := []string{f.Value.String()}
		list, isList := f.Value.(pflag.SliceValue)
		switch {
		case f.Name == "resume":
			return
		case f.Name == "since" && !o.Since.IsZero():
			values[0] = o.Since.Format(time.RFC3339Nano)
		case f.Name == "until":
			values[0] = o.Until.Format(time.RFC3339Nano)
		case isList:
			values = list.GetSlice()
		}
		for _, value := range values {
			words = append(words, "--"+f.Name+"="+shellWord(value))
		}
	})
	return strings.Join(append(words, "--resume="+left.String()), " ")
}

var plainWord = regexp.MustCompile(`^[\w@%+=:,./-]+$`)

func shellWord(text string) string {
	if plainWord.MatchString(text) {
		return text
	}
	return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'"
}

// replayMeter shows the progress of a replay: in place on a terminal, and otherwise as occasional lines.
type replayMeter struct {
	out       io.Writer
	inPlace   bool
	interval  time.Duration
	due       time.Time
	lastError string
}

func newReplayMeter(s streams, printsRecords bool) *replayMeter {
	m := &replayMeter{out: s.err, interval: 5 * time.Second, due: time.Now().Add(time.Second)}
	if isTerminal(s.err) && !printsRecords { // the records may reach the same terminal, also through a pipe
		m.inPlace = true
		m.interval = 200 * time.Millisecond
	}
	return m
}

func (m *replayMeter) show(p replay.Progress) {
	if time.Now().Before(m.due) {
		return
	}
	m.due = time.Now().Add(m.interval)
	m.clear()
	if p.LastError != "" && p.LastError != m.lastError {
		m.lastError = p.LastError
		fmt.Fprintln(m.out, "retrying:", p.LastError)
	}
	fmt.Fprintf(m.out, "progress: %d%%, %s", p.Percent(), units.Count(p.Records, "record"))
	if !m.inPlace {
		fmt.Fprintln(m.out)
	}
}

func (m *replayMeter) clear() {
	if m.inPlace {
		fmt.Fprint(m.out, "\r\x1b[K") // erase the line
	}
}

// describeRetention returns the status line that says how far back a replay reaches.
func describeRetention(r *admin.Retention, now time.Time) string {
	if r == nil {
		return "off; set wab.retention to keep delivered records"
	}
	period := units.FormatDuration(time.Duration(r.Seconds * float64(time.Second)))
	if r.Since == nil {
		return "no records; retention " + period
	}
	return fmt.Sprintf("back to %s (%s ago); retention %s, %s", r.Since.Format(time.RFC3339),
		units.RoundTime(now.Sub(*r.Since)), period, units.RoundSize(r.Bytes))
}
