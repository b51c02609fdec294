package released

//lint:file-ignore SA1019 The deprecated names are what this file tests.

import (
	"errors"
	"os/exec"
	"path/filepath"
	"reflect"
	"syscall"
	"testing"
	"time"

	weir "github.com/weir-agent/weir/clients/go"
	"github.com/weir-agent/weir/ingest"
	"github.com/weir-agent/weir/internal/setting"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/discard"
	"github.com/weir-agent/weir/sinks/kafkasink"
	"github.com/weir-agent/weir/sinks/natssink"
	"github.com/weir-agent/weir/sinks/pgsink"
	"github.com/weir-agent/weir/sinks/s3sink"
	"github.com/weir-agent/weir/sinks/setup"
	"github.com/weir-agent/weir/sinks/sinktest"
	"github.com/weir-agent/weir/sinks/weidasink"
	"github.com/weir-agent/weir/wab"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/wab/vfs/vfstest"
	"github.com/weir-agent/weir/wab/wabtest"
	"github.com/weir-agent/weir/weida"
	"github.com/weir-agent/weir/weida/broker/wabstore"
	"github.com/weir-agent/weir/weida/transport/localtransport"
)

var (
	_ func(*weida.OutgoingTransfer) (*weida.Delivery, error) = (*weida.OutgoingTransfer).Finish
	_ interface{ Flushed() bool }                            = (*wabstore.Store)(nil)
	_ sinks.Sink                                             = &discard.Sink{}
	_ error                                                  = &setup.Unfit{}
	_ error                                                  = &wab.CorruptError{}
	_                                                        = localtransport.ErrNoSockets
	_                                                        = wab.Observer{Damaged: func(int, wab.Damage) {}}
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestLogIsCountedCopiedAndInspected(t *testing.T) {
	disk, ledger := vfstest.NewDisk(), wabtest.NewLedger()
	opts := wab.Options{FS: disk, Shards: 1, SegmentBytes: wab.MinSegmentBytes}
	log, err := wab.Open("", opts)
	must(t, err)
	shard := log.Writable()[0]
	must(t, ledger.Push(shard, record.Durable, ledger.Payload(10), ledger.Payload(10)))
	must(t, shard.Seal())
	must(t, log.Close()) // waits for the seal
	st := shard.Stats()
	if st.SyncedRecords != 2 || st.Sealed != 1 || st.SyncTotal != st.SyncTimes.Sum || st.SyncQuantile(1) == 0 {
		t.Errorf("after two records and a seal: %+v", st)
	}

	twin := vfstest.NewDisk()
	must(t, vfstest.CopyTree(twin, disk))
	segments, err := wab.Segments(twin)
	if err != nil || len(segments) == 0 || segments[0].Created.IsZero() {
		t.Fatalf("Segments: %+v, %v", segments, err)
	}
	info, err := wab.Walk(twin, segments[0], func(*record.Record, *wab.Damage) error { return nil })
	if err != nil || info.Records != 2 {
		t.Errorf("Walk: %d records, %v", info.Records, err)
	}
	if reports, err := wab.Quarantine(twin); len(reports) != 0 || err != nil {
		t.Errorf("Quarantine: %v, %v", reports, err)
	}
	read, _, err := wabtest.Recover(twin, opts)
	must(t, err)
	for lost := range 2 {
		if loss, err := ledger.Check(read[lost:], true); loss.Missing != lost || err != nil {
			t.Errorf("the ledger found %d records missing, want %d: %v", loss.Missing, lost, err)
		}
	}
}

func TestIngestSumsItsAnswerTimes(t *testing.T) {
	log, err := wab.Open("", wab.Options{FS: vfstest.NewDisk(), Shards: 1, SegmentBytes: wab.MinSegmentBytes})
	must(t, err)
	defer log.Close()
	path := filepath.Join(t.TempDir(), "s")
	server, err := ingest.New(ingest.Config{Path: path}, []ingest.Appender{log.Writable()[0]})
	must(t, err)
	go server.Serve(t.Context())
	client := weir.New(weir.Options{Path: path})
	must(t, errors.Join(client.Push(t.Context(), weir.Durable, []byte("x")), client.Close()))
	must(t, server.Shutdown(t.Context()))
	if st := server.Stats(); st.AnswerTotal == 0 || st.AnswerTotal != st.AnswerTimes.Sum || st.AnswerQuantile(1) == 0 {
		t.Errorf("after one push: %+v", st)
	}
}

func TestSinksTellTheirDefaults(t *testing.T) {
	var weidaOptions weidasink.Options
	setting.Complete("sink.weida", &weidaOptions)
	for name, pair := range map[string][2]any{
		"kafka":    {kafkasink.Default().Compression, "snappy"},
		"nats":     {natssink.Default().ConnectTimeout > 0, true},
		"postgres": {pgsink.Default().IDType, pgsink.TypeText},
		"s3":       {s3sink.Default().Format, s3sink.FormatJSONL},
		"weida": {
			[]any{weidaOptions.ContentType, weidaOptions.ConnectTimeout, weidaOptions.Timeout},
			[]any{weidasink.DefaultContentType, weidasink.DefaultConnectTimeout, weidasink.DefaultTimeout},
		},
	} {
		if !reflect.DeepEqual(pair[0], pair[1]) {
			t.Errorf("%s: got %v, want %v", name, pair[0], pair[1])
		}
	}
}

func TestFaultsFillDefaultsAndNameKeys(t *testing.T) {
	f := setup.NewFaults("sink.own")
	check := func(mode string, n int, wait time.Duration) []any {
		f.Choose("mode", &mode, "a", "b")
		f.Number("n", &n, 5, 1, 9)
		f.Time("wait", &wait, time.Second)
		setup.TLS{}.Check(f)
		return []any{mode, n, wait}
	}
	if got := check("", 0, 0); !reflect.DeepEqual(got, []any{"a", 5, time.Second}) || f.Err() != nil {
		t.Errorf("zero values became %v, %v", got, f.Err())
	}
	check("c", 10, -1)
	const want = "sink.own.mode: \"c\" is not one of a, b\nsink.own.n: 10 is not between 1 and 9\n" +
		"sink.own.wait: -1ns is negative"
	if err := f.Err(); err == nil || err.Error() != want {
		t.Errorf("got %v, want %s", err, want)
	}
}

func TestProcessHonorsItsEarlierFields(t *testing.T) {
	var cmd *exec.Cmd
	p := sinktest.Process{
		Command: func() *exec.Cmd { cmd = exec.Command("sleep", "600"); return cmd },
		Log:     filepath.Join(t.TempDir(), "log"), Serves: func() bool { return true }, End: syscall.SIGTERM,
	}
	p.Start(t)
	p.Stop()
	if got := cmd.ProcessState.Sys().(syscall.WaitStatus).Signal(); got != syscall.SIGTERM {
		t.Errorf("the process ended with %v, want SIGTERM", got)
	}
}
