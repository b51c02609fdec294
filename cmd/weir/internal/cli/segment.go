package cli

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"text/tabwriter"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/weir-agent/weir/cmd/internal/command"
	"github.com/weir-agent/weir/cmd/weir/internal/config"
	"github.com/weir-agent/weir/cmd/weir/internal/inventory"
	"github.com/weir-agent/weir/internal/base/units"
	"github.com/weir-agent/weir/internal/format/opening"
	"github.com/weir-agent/weir/internal/format/storedhttp"
	"github.com/weir-agent/weir/internal/storage/segfile"
	"github.com/weir-agent/weir/internal/storage/segment"
	"github.com/weir-agent/weir/internal/storage/userdir"
	"github.com/weir-agent/weir/sinks/filesink"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/wab/vfs"
)

// dataDir is an open data directory and the codec for its groups.
type dataDir struct {
	*vfs.Dir
	codec *segment.Codec
	path  string
}

// withDataDir makes cmd call run with the configured data directory, opened for reading.
func withDataDir(cmd *cobra.Command, run func(dir dataDir, args []string) error) {
	withCodec(cmd, (*config.WAB).Codec, run)
}

// withDataDirUndecrypted is like withDataDir for a command that shows no record, and so works without the key's variable.
func withDataDirUndecrypted(cmd *cobra.Command, run func(dir dataDir, args []string) error) {
	withCodec(cmd, func(w *config.WAB) (*segment.Codec, error) {
		if w.CheckKeyVariable() != nil {
			return w.CodecWith(nil)
		}
		return w.Codec()
	}, run)
}

func withCodec(cmd *cobra.Command, codecOf func(*config.WAB) (*segment.Codec, error),
	run func(dir dataDir, args []string) error,
) {
	load := configFlags(cmd)
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		cfg, err := load()
		if err != nil {
			return err
		}
		dir, err := userdir.Open(cfg.WAB.Dir)
		if err != nil {
			return fmt.Errorf("data directory: %w", err)
		}
		defer dir.Close() // read-only
		codec, err := codecOf(&cfg.WAB)
		if err != nil {
			return err
		}
		err = run(dataDir{dir, codec, cfg.WAB.Dir}, args)
		if len(codec.Missing()) > 0 {
			return askForConfig(cmd, err)
		}
		return err
	}
}

func newSegment(s streams) *cobra.Command {
	cmd := &cobra.Command{Use: "segment", Short: "Inspect the write-ahead log (WAL), with or without the daemon"}
	cmd.AddCommand(newSegmentSeal(s), newSegmentList(s), newSegmentInspect(s), newSegmentDump(s), newSegmentVerify(s),
		newSegmentAttest(s))
	return cmd
}

// forEachSegment calls do for the named segments, or for all segments if names is empty.
func forEachSegment(dir dataDir, names []string, do func(segfile.Info) error) error {
	all, err := segfile.List(dir)
	if err != nil {
		return err
	}
	wanted := map[string]bool{}
	for _, n := range names {
		wanted[n] = true
	}
	for _, info := range all {
		info.Codec = dir.codec
		if len(names) > 0 && !wanted[info.Name] && !wanted[info.Address] {
			continue
		}
		delete(wanted, info.Name)
		delete(wanted, info.Address)
		if err := do(info); err != nil {
			return err
		}
	}
	for n := range wanted {
		return fmt.Errorf("there is no segment %s: see weir segment list", n)
	}
	return nil
}

type segmentRow struct {
	Name    string     `json:"name"`
	Shard   int        `json:"shard"`
	Number  uint64     `json:"number"`
	Sealed  bool       `json:"sealed"`
	Bytes   int64      `json:"bytes"`
	Records uint64     `json:"records"`
	First   *time.Time `json:"first,omitempty"`
	Last    *time.Time `json:"last,omitempty"`
	Problem string     `json:"problem,omitempty"`
}

func rowOf(i segfile.Info) segmentRow {
	r := segmentRow{
		Name: i.Name, Shard: i.Shard, Number: i.Number, Sealed: i.Sealed, Bytes: i.Bytes,
		Records: i.Records, Problem: i.Problem,
	}
	if !i.First.IsZero() {
		r.First, r.Last = &i.First, &i.Last
	}
	return r
}

func newSegmentList(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use: "list", Short: "List the segments",
		Example: "  weir segment list --data-dir /var/lib/weir",
	}
	asJSON := cmd.Flags().Bool("json", false, "print JSON, one object per line")
	withDataDirUndecrypted(cmd, func(dir dataDir, _ []string) error {
		enc := json.NewEncoder(s.out)
		w := tabwriter.NewWriter(s.out, 0, 0, 2, ' ', 0)
		if !*asJSON {
			fmt.Fprintln(w, "SEGMENT\tSTATE\tSIZE\tRECORDS\tLAST APPEND\tPROBLEM")
		}
		err := forEachSegment(dir, nil, func(i segfile.Info) error {
			if *asJSON {
				return enc.Encode(rowOf(i))
			}
			state, records, last := "open", "-", "-"
			if i.Sealed {
				state, records = "sealed", fmt.Sprint(i.Records)
			}
			if !i.Last.IsZero() {
				last = i.Last.Format(time.RFC3339)
			}
			_, err := fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\n", i.Name, state, units.RoundSize(i.Bytes),
				records, last, i.Problem)
			return err
		})
		return errors.Join(err, w.Flush())
	})
	return cmd
}

func newSegmentInspect(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use: "inspect SEGMENT...", Short: "Print a segment's header and footer information",
		Example: "  weir segment inspect shard_00/seg_00000001-0123456789abcdef.wab.sealed",
		Args:    cobra.MinimumNArgs(1),
	}
	withDataDirUndecrypted(cmd, func(dir dataDir, args []string) error {
		enc := json.NewEncoder(s.out)
		enc.SetIndent("", "  ")
		return forEachSegment(dir, args, func(i segfile.Info) error { return enc.Encode(rowOf(i)) })
	})
	return cmd
}

// dumpedRecord is a record as printed by segment dump.
type dumpedRecord struct {
	ID       record.ID      `json:"id"`
	Segment  string         `json:"segment"`
	Index    uint64         `json:"index"`
	Source   string         `json:"source,omitempty"`
	Appended time.Time      `json:"appended"`
	Origin   *firstWeir     `json:"origin,omitempty"`
	Request  *dumpedRequest `json:"request,omitempty"`
	Payload  string         `json:"payload,omitempty"`
	Base64   []byte         `json:"payload_base64,omitempty"`
}

// appendDumped appends r as a line of segment dump.
func appendDumped(dst []byte, r *record.Record, source string, opener *opening.Opener) ([]byte, error) {
	payload, origin := unwrap(opener, *r)
	d := dumpedRecord{ID: r.ID, Segment: r.Segment, Index: r.Index, Appended: r.Appended, Origin: origin}
	if source != config.Socket { // which may also mean that the log does not record sources
		d.Source = source
	}
	d.Request = requestOf(payload)
	if d.Request == nil && d.Origin == nil {
		return d.appendPlain(dst, payload), nil
	}
	if d.Request == nil {
		d.Payload, d.Base64 = textOf(payload), binaryOf(payload)
	}
	line, err := json.Marshal(d)
	return append(append(dst, line...), '\n'), err
}

// appendPlain appends the line of a record without an origin or a request. Most are such records, and encoding/json
// would take three times as long. The names of segments and sources have no character that needs an escape.
func (d dumpedRecord) appendPlain(dst, payload []byte) []byte {
	dst = d.ID.AppendText(append(dst, `{"id":"`...))
	dst = append(append(dst, `","segment":"`...), d.Segment...)
	dst = strconv.AppendUint(append(dst, `","index":`...), d.Index, 10)
	if d.Source != "" {
		dst = strconv.AppendQuote(append(dst, `,"source":`...), d.Source)
	}
	dst = d.Appended.AppendFormat(append(dst, `,"appended":"`...), time.RFC3339Nano)
	dst = filesink.AppendPayload(append(dst, `",`...), payload, false)
	return append(dst, "}\n"...)
}

// dumpedRequest is a stored HTTP request in printable form.
type dumpedRequest struct {
	Method string      `json:"method"`
	Target string      `json:"target"`
	Header http.Header `json:"header"`
	Body   string      `json:"body,omitempty"`
	Base64 []byte      `json:"body_base64,omitempty"`
}

// requestOf decodes the HTTP request stored in payload. It returns nil for any other payload.
func requestOf(payload []byte) *dumpedRequest {
	if !storedhttp.Is(payload) { // the usual case, in which Decode would build an error
		return nil
	}
	r, err := storedhttp.Decode(payload)
	if err != nil {
		return nil
	}
	return &dumpedRequest{r.Method, r.Target, r.Header, textOf(r.Body), binaryOf(r.Body)}
}

// textOf and binaryOf return the two JSON forms of a payload: text if it is valid UTF-8, and base64
// otherwise.
func textOf(payload []byte) string {
	if !utf8.Valid(payload) {
		return ""
	}
	return string(payload)
}

func binaryOf(payload []byte) []byte {
	if utf8.Valid(payload) {
		return nil
	}
	return payload
}

func newSegmentDump(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use: "dump [SEGMENT...]", Short: "Print the records of segments as JSON lines, delivered or not",
		Args:    cobra.ArbitraryArgs,
		Example: "  weir segment dump --data-dir /var/lib/weir | jq -r .payload",
	}
	withDataDir(cmd, func(dir dataDir, args []string) error {
		out, done := outputWithProgress(s)
		defer done()
		buffered := bufio.NewWriterSize(&safeJSON{out: out}, 64<<10)
		damaged := false
		routes, err := inventory.ReadNumbers(dir.path)
		if err != nil {
			fmt.Fprintf(s.err, "the records are shown without their sources: %v\n", err)
		}
		opener := routes.Opening(0).Opener()
		err = forEachSegment(dir, args, func(i segfile.Info) error {
			_, err := segfile.Walk(dir, i, func(r *record.Record, d *segfile.Damage) error {
				if d != nil {
					damaged = true
					return printDamage(s.err, d)
				}
				line, err := appendDumped(buffered.AvailableBuffer(), r, routes[r.Source].Source, opener)
				if err == nil {
					_, err = buffered.Write(line)
				}
				return err
			})
			return cmp.Or(err, buffered.Flush())
		})
		if err == nil && damaged {
			return command.ErrSilent
		}
		return err
	})
	return cmd
}

func printDamage(w io.Writer, d *segfile.Damage) error {
	lost := "an unknown number of"
	if d.Lost >= 0 {
		lost = fmt.Sprint(d.Lost)
	}
	_, err := fmt.Fprintf(w, "%s: damage at offset %d, %d bytes, %s records from index %d: %s\n", d.Segment,
		d.Offset, d.Length, lost, d.FirstIndex, d.Reason)
	return err
}

func newSegmentVerify(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "verify [SEGMENT...]",
		Short: "Verify every record; exit with status 1 if any is damaged",
		Long: "Verifies the checksum of every record in the write-ahead log. Without arguments, it also checks that " +
			"the encryption keys for the dead-letter queue and the quarantine are configured. Exits with status 1 " +
			"if a check fails.",
		Args:    cobra.ArbitraryArgs,
		Example: "  weir segment verify --data-dir /var/lib/weir",
	}
	evidence := cmd.Flags().Bool("chain", false,
		"also check sealed segments against the evidence chain (see wab.attest)")
	heads := cmd.Flags().StringArray("head", nil,
		"with --chain: a head printed by weir segment attest; problems known by then are not reported again")
	withDataDir(cmd, func(dir dataDir, args []string) error {
		segments, records, damages := 0, 0, 0
		total := int64(0)
		if err := forEachSegment(dir, args, func(i segfile.Info) error { total += i.Bytes; return nil }); err != nil {
			return err
		}
		bar := progress(s.err, total)
		err := forEachSegment(dir, args, func(i segfile.Info) error {
			segments++
			defer bar.Add64(i.Bytes) // cosmetic
			if i.Problem != "" {
				damages++
				fmt.Fprintf(s.out, "%s: %s\n", i.Name, i.Problem)
			}
			_, err := segfile.Walk(dir, i, func(r *record.Record, d *segfile.Damage) error {
				if d == nil {
					records++
					return nil
				}
				damages++
				return printDamage(s.out, d)
			})
			if corrupt := (*segfile.CorruptError)(nil); errors.As(err, &corrupt) {
				fmt.Fprintln(s.out, corrupt)
				return nil
			}
			return err
		})
		_ = bar.Finish() // cosmetic
		if err != nil {
			return err
		}
		if len(args) == 0 {
			faults, err := verifyKeys(s.out, dir)
			if err != nil {
				return err
			}
			damages += faults
		}
		if *evidence {
			faults, err := verifyChains(s.out, dir, *heads)
			if err != nil {
				return err
			}
			damages += faults
		}
		fmt.Fprintf(s.out, "%d segments, %d records verified, %d faults\n", segments, records, damages)
		if damages > 0 {
			return command.ErrSilent
		}
		return nil
	})
	return cmd
}

func newSegmentSeal(s streams) *cobra.Command {
	cmd := &cobra.Command{
		Use: "seal", Short: "Seal the active segments even if they are not full",
		Example: "  weir segment seal",
		Long: "Seals the active segment of every shard, so that it can be removed once its records are delivered. " +
			"Pushes continue in new segments.",
	}
	postAndPrint(cmd, s, func() string { return "/api/v1/segment/seal" })
	return cmd
}
