package cli

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/weir-agent/weir/cmd/internal/command"
	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/internal/signing"
	"github.com/weir-agent/weir/internal/units"
)

const adminTimeout = 30 * time.Second

// adminClient talks to the admin socket of a daemon.
type adminClient struct {
	path string
	http http.Client
}

func newAdminClient(path string) *adminClient {
	return &adminClient{path: path, http: http.Client{
		Timeout: adminTimeout,
		Transport: &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return (&net.Dialer{}).DialContext(ctx, "unix", path)
		}},
	}}
}

// request sends a request and returns the response body. body may be nil.
func (c *adminClient) request(ctx context.Context, method, path string, body io.Reader) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, method, "http://weir"+path, body)
	if err != nil {
		return nil, err
	}
	resp, err := c.http.Do(req)
	if err != nil {
		if wrapped, ok := errors.AsType[*url.Error](err); ok {
			err = wrapped.Err // drop the made-up URL, which would confuse the user
		}
		return nil, fmt.Errorf("admin socket %s: %w: %w", c.path, err,
			dialHint(err, "only weir's own user and root may use it"))
	}
	defer resp.Body.Close()
	respBody, err := io.ReadAll(resp.Body) // the daemon's settings limit its size
	if err != nil {
		return nil, fmt.Errorf("admin socket %s: %w", c.path, err)
	}
	if resp.StatusCode != http.StatusOK {
		return nil, errors.New(strings.TrimSpace(string(respBody)))
	}
	return respBody, nil
}

// status returns the daemon's status.
func (c *adminClient) status(ctx context.Context) (st admin.Status, err error) {
	body, err := c.request(ctx, http.MethodGet, "/api/v1/status", nil)
	if err != nil {
		return st, err
	}
	if err := json.Unmarshal(body, &st); err != nil {
		return st, fmt.Errorf("decode the daemon's response: %w", err)
	}
	return st, nil
}

// postAndPrint makes cmd send a POST request and print the response.
func postAndPrint(cmd *cobra.Command, s streams, path func() string) {
	withDaemon(cmd, func(ctx context.Context, c *adminClient) error {
		body, err := c.request(ctx, http.MethodPost, path(), nil)
		if err != nil {
			return err
		}
		_, err = s.out.Write(body)
		return err
	})
}

const defaultWatch = 2 * time.Second

func newStatus(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use: "status", Short: "Show delivery health, the backlog and disk usage",
		Long: "Shows whether records are being accepted and delivered, and how long the disk space will last. Each " +
			"problem is listed with its remedy, followed by the backlog and each sink's balance. Exits with " +
			"status 1 if the daemon does not respond. For scripts, --check prints only the conditions, and also " +
			"exits with status 1 if one is red. --check=warn fails on yellow conditions too.",
		Example: "  weir status\n  weir status --watch\n  weir status --check\n" +
			"  weir status --json | jq .backlog_records",
	}
	asJSON := cmd.Flags().Bool("json", false, "print JSON, as returned by GET /api/v1/status")
	watch := cmd.Flags().Bool("watch", false, "refresh until interrupted")
	every := cmd.Flags().Duration("interval", defaultWatch, "refresh interval for --watch")
	check := cmd.Flags().String("check", "", "fail if a condition has at least this level: bad or warn")
	cmd.Flags().Lookup("check").NoOptDefVal = admin.Bad
	cmd.MarkFlagsMutuallyExclusive("check", "watch")
	withDaemonDespiteFaults(cmd, func(ctx context.Context, c *adminClient, faults error) error {
		if faults != nil && cmd.Flags().Changed("check") {
			return faults
		}
		if faults != nil {
			fmt.Fprintf(s.err, "warning: the configuration is invalid, so a restart would fail: %v\n", faults)
		}
		if cmd.Flags().Changed("check") {
			return checkStatus(ctx, s.out, c, *check, *asJSON)
		}
		if !*watch {
			return showStatus(ctx, s.out, c, *asJSON)
		}
		if *every <= 0 {
			return command.Usage(fmt.Errorf("--interval: %v: must be positive", *every))
		}
		ctx, stop := command.UntilSignal(ctx)
		defer stop()
		return watchStatus(ctx, s.out, c, *asJSON, *every)
	})
	return cmd
}

// watchStatus keeps showing the status until ctx is done. If the daemon is unreachable, it shows
// the error and continues, since the daemon may come back.
func watchStatus(ctx context.Context, w io.Writer, c *adminClient, asJSON bool, every time.Duration) error {
	tick := time.NewTicker(every)
	defer tick.Stop()
	for {
		var screen bytes.Buffer
		if err := showStatus(ctx, &screen, c, asJSON); err != nil && ctx.Err() == nil {
			fmt.Fprintln(&screen, err)
		}
		if ctx.Err() != nil {
			return nil
		}
		if !asJSON && isTerminal(w) {
			fmt.Fprint(w, "\x1b[H\x1b[2J") // move the cursor home and clear the screen
		}
		if _, err := w.Write(screen.Bytes()); err != nil {
			return err
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
	}
}

func isTerminal(w io.Writer) bool {
	f, ok := w.(*os.File)
	return ok && term.IsTerminal(int(f.Fd()))
}

func showStatus(ctx context.Context, w io.Writer, c *adminClient, asJSON bool) error {
	body, err := c.request(ctx, http.MethodGet, "/api/v1/status", nil)
	if err != nil {
		return err
	}
	if asJSON {
		_, err := w.Write(body)
		return err
	}
	var st admin.Status
	if err := json.Unmarshal(body, &st); err != nil {
		return fmt.Errorf("decode the daemon's response: %w", err)
	}
	return printStatus(w, st, time.Now())
}

// printStatus writes one screen, with problems first.
func printStatus(out io.Writer, st admin.Status, now time.Time) error {
	fmt.Fprintf(out, "weir %s, up %s\n\n", st.Version, units.RoundTime(now.Sub(st.Started)))
	printConditions(out, &st)
	fmt.Fprintln(out)
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	backlog := fmt.Sprintf("%s, %s", units.Count(st.BacklogRecords, "record"), humanSize(st.BacklogBytes))
	if st.BacklogRecords > 0 {
		backlog += ", the oldest is " + age(st.OldestAgeSeconds) + " old"
	}
	if n := st.Files().WaitingBytes; n > 0 {
		backlog += "; " + humanSize(n) + " more in tailed files"
	}
	fmt.Fprintf(w, "backlog\t%s\n", backlog)
	for i := range st.Sinks {
		s := &st.Sinks[i]
		if len(st.Sinks) > 1 {
			fmt.Fprintf(w, "sink %s\t%s %s%s\n", s.Name, s.Type, s.Target, describeSources(s))
		} else {
			fmt.Fprintf(w, "sink\t%s %s\n", s.Type, s.Target)
		}
		printBalance(w, &s.Balance)
		if s.Fresh != nil {
			fmt.Fprintf(w, "new records\tsent first, with a delay of %.1f s\n", s.Fresh.DelaySeconds)
		}
		printKeyQueues(w, s.OrderKeys)
		if s.LastAccepted != nil {
			fmt.Fprintf(w, "delivered\tlast %s ago\n", units.RoundTime(max(now.Sub(*s.LastAccepted), 0)))
		}
		if s.Identity != "" {
			fmt.Fprintf(w, "identity\t%s\n", s.Identity)
		}
	}
	acked := st.Producers.AckedRecords
	for _, s := range st.Sources {
		acked += s.Records
	}
	fmt.Fprintf(w, "acks\tp50 %s, p99 %s; %s acked\n", seconds(st.Producers.AckP50Seconds),
		seconds(st.Producers.AckP99Seconds), units.Count(acked, "record"))
	fmt.Fprintf(w, "disk\tlog %s of %s; file system %s free of %s\n", humanSize(st.UsedBytes), humanSize(st.MaxBytes),
		humanSize(st.FreeBytes), humanSize(st.DiskBytes))
	fmt.Fprintf(w, "replay\t%s\n", describeRetention(st.Retention, now))
	for _, r := range st.Replays {
		fmt.Fprintf(w, "replaying\t%s\n", describeReplay(r, now))
	}
	queue := st.DeadLetters
	parked := queue.Parked + queue.Requeued
	fmt.Fprintf(w, "dead letters\t%d dead, %d parked; %s of %s", queue.Records-parked, parked, humanSize(queue.Bytes),
		humanSize(queue.MaxBytes))
	if parked > 0 { // scripts look for the start of the line
		fmt.Fprint(w, " (parked: still retried)")
	}
	fmt.Fprintln(w)
	fmt.Fprintf(w, "quarantine\t%s, %s; %s\n", units.Count(st.Quarantine.Reports, "report"),
		humanSize(st.Quarantine.Kept), units.Count(st.Quarantine.Torn, "torn write"))
	fmt.Fprintf(w, "socket\t%s, %s\n", st.Socket, units.Count(st.Producers.Connections, "connection"))
	if st.FileSource != nil {
		printFiles(w, st.FileSource)
	}
	for _, s := range st.Sources {
		if s.TakesRequests() {
			fmt.Fprintf(w, "%s source\t%s, %s; %s, %d refused, %d asked to retry\n", s.Name, s.Listen,
				units.Count(s.Connections, "connection"), describeStored(s.HTTPSource), s.Refused, s.Failed+s.Busy)
		}
		if n := s.RefusedSignatures; n != nil {
			fmt.Fprintf(w, "signatures\t%s refused %d missing, %d mismatched, %d expired\n", s.Name,
				n[signing.Missing], n[signing.Mismatch], n[signing.Expired])
		}
		if last := s.LastRefusal; last != nil && !s.Refusing {
			fmt.Fprintf(w, "last refusal\t%s, %s ago: %s\n", s.Name, units.RoundTime(now.Sub(last.Time)), last.Reason)
		}
	}
	if err := w.Flush(); err != nil {
		return err
	}
	fmt.Fprintln(out)
	for _, hub := range st.Hubs {
		if err := printHub(out, hub, now); err != nil {
			return err
		}
	}
	return printShards(out, st, now)
}

// printFiles writes the rows of the status table for the tailed files.
func printFiles(w io.Writer, f *admin.FileSource) {
	fmt.Fprintf(w, "tailed files\t%d, %s not read yet\n", f.Files, humanSize(f.UnreadBytes))
	if f.UnfinishedLines > 0 {
		fmt.Fprintf(w, "\t%s, held for up to source.file.line_timeout\n",
			units.Count(f.UnfinishedLines, "unfinished line"))
	}
	if f.Losses > 0 {
		fmt.Fprintf(w, "\t%s lost at least %s\n", units.Count(f.Losses, "file"), humanSize(f.LostBytes))
	}
	if f.Rereads+f.CutLines > 0 {
		fmt.Fprintf(w, "\t%s reread; %s stored unfinished\n", units.Count(f.Rereads, "file"),
			units.Count(f.CutLines, "line"))
	}
	for _, s := range f.Sources {
		if len(f.Sources) > 1 {
			fmt.Fprintf(w, "files of %s\t%d, %s not read yet; %d with losses\n", s.Name, s.Files,
				humanSize(s.UnreadBytes), s.Losses)
		}
	}
}

func describeStored(s admin.HTTPSource) string {
	text := units.Count(s.Stored-min(s.Deduplicated, s.Stored), "request") + " stored"
	if s.Deduplicated > 0 {
		text += fmt.Sprintf(", %d deduplicated", s.Deduplicated)
	}
	return text
}

// describeSources describes a sink's source filter, if it has one.
func describeSources(s *admin.SinkState) string {
	if len(s.Sources)+len(s.Paths) == 0 {
		return ""
	}
	skipped := uint64(0)
	for i := range s.Shards {
		skipped += s.Shards[i].Drain.Skipped
	}
	text := ", records"
	if len(s.Sources) > 0 {
		text += " from " + strings.Replace(strings.Join(s.Sources, " and "), " and ", ", ", max(0, len(s.Sources)-2))
	}
	if len(s.Paths) > 0 {
		text += " for " + strings.Join(s.Paths, " and ")
	}
	return fmt.Sprintf("%s; %d others skipped", text, skipped)
}

// printShards writes a line for each shard, or for each shard of each sink if there are several.
func printShards(out io.Writer, st admin.Status, now time.Time) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	several := len(st.Sinks) > 1
	if several {
		fmt.Fprint(w, "SINK\t")
	}
	fmt.Fprintln(w, "SHARD\tDELIVERY\tWAITING\tOLDEST\tDELIVERED\tRETRIED\tFSYNC P50\tP99")
	for i := range st.Sinks {
		for n, sh := range st.Sinks[i].Shards {
			oldest, log := "-", &st.Shards[n]
			if sh.BacklogRecords > 0 {
				oldest = age(sh.OldestAgeSeconds)
			}
			if several {
				fmt.Fprintf(w, "%s\t", st.Sinks[i].Name)
			}
			fmt.Fprintf(w, "%d\t%s\t%d\t%s\t%d\t%d\t%s\t%s\n", sh.Shard, sh.Drain.State, sh.BacklogRecords, oldest,
				sh.Drain.Delivered, sh.Drain.Retried, seconds(log.SyncP50Seconds), seconds(log.SyncP99Seconds))
		}
	}
	if err := w.Flush(); err != nil {
		return err
	}
	for _, sh := range st.Shards {
		if sh.Drain.LastErrorTime != nil && st.Answers.Delivered.Level == "good" {
			fmt.Fprint(out, wrap(fmt.Sprintf("shard %d, last error %s ago: %s", sh.Shard,
				units.RoundTime(now.Sub(*sh.Drain.LastErrorTime)), sh.Drain.LastError), ""))
		}
	}
	return nil
}

const screenColumns = 80

// wrap wraps text to the screen width, and prefixes the first line with head.
func wrap(text, head string) string {
	var out strings.Builder
	line := head
	indent := strings.Repeat(" ", len(head))
	for _, word := range strings.Fields(text) {
		if len(line)+1+len(word) > screenColumns && line != indent && line != head {
			out.WriteString(line + "\n")
			line = indent
		}
		if line != indent && line != head {
			line += " "
		}
		line += word
	}
	return out.String() + line + "\n"
}

func humanSize(n int64) string { return units.RoundSize(n) }

func age(s float64) string { return seconds(s).Round(time.Second).String() }

func seconds(v float64) time.Duration { return time.Duration(v * float64(time.Second)) }

// sinkNameFlag adds a flag that selects one of several sinks.
func sinkNameFlag(cmd *cobra.Command) *string {
	return cmd.Flags().String("sink-name", "", "name of the sink, if there are several (default: all)")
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
	cmd.AddCommand(newDrainWait(s), newDrainSetAside(s), newDrainDiscard(s))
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

func newReload(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use: "reload", Short: "Reload the daemon's configuration",
		Example: "  weir reload\n  weir config check --config /etc/weir/weir.toml && weir reload",
		Long: "Applies the settings that can change at run time, including the size limits, and retries failed " +
			"deliveries immediately. It lists the settings that need a restart. An invalid configuration changes " +
			"nothing. SIGHUP has the same effect. A failed reload or a pending restart also appears in weir " +
			"status.",
	}
	asJSON := cmd.Flags().Bool("json", false, "print JSON")
	withDaemonDespiteFaults(cmd, func(ctx context.Context, c *adminClient, faults error) error {
		// The daemon reads even an invalid file, so that its status shows the failure.
		body, err := c.request(ctx, http.MethodPost, "/api/v1/reload", nil)
		if err != nil {
			return cmp.Or(faults, err)
		}
		if *asJSON {
			_, err := s.out.Write(body)
			return err
		}
		var res admin.ReloadResult
		if err := json.Unmarshal(body, &res); err != nil {
			return fmt.Errorf("decode the daemon's response: %w", err)
		}
		if len(res.Changed) > 0 {
			fmt.Fprintf(s.out, "changed: %s\n", strings.Join(res.Changed, ", "))
		} else if len(res.NeedRestart)+len(res.Secrets) == 0 {
			fmt.Fprintln(s.out, "nothing to change in the configuration; any failed delivery is retried now")
		}
		if len(res.Secrets) > 0 {
			fmt.Fprintf(s.out, "applied the new secret in: %s\n", strings.Join(res.Secrets, ", "))
		}
		for _, problem := range slices.Concat(res.InvalidSecrets, res.Warnings) {
			fmt.Fprintf(s.err, "warning: %s\n", problem)
		}
		if res.Deletes != "" {
			fmt.Fprintf(s.out, "the change deletes %s\n", res.Deletes)
		}
		if len(res.NeedRestart) > 0 {
			fmt.Fprintf(s.out, "changed in the configuration, needs a restart: %s\n",
				strings.Join(res.NeedRestart, ", "))
		}
		return nil
	})
	return cmd
}
