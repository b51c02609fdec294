package conformance

import (
	"encoding/hex"
	"os"
	"os/exec"
	"slices"
	"testing"

	"github.com/weir-agent/weir/ingest/frame"
	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/wab/record"
)

// loadAll loads the vectors of these files.
func loadAll(t *testing.T, names []string) []Vector {
	t.Helper()
	var all []Vector
	for _, name := range names {
		v, err := Load(name)
		if err != nil {
			t.Fatal(err)
		}
		if len(v) < 20 {
			t.Fatalf("%s has only %d vectors", name, len(v))
		}
		all = append(all, v...)
	}
	return all
}

func TestGoCodecAgreesWithEveryVector(t *testing.T) {
	for _, v := range loadAll(t, slices.Concat(Names(), WeidaNames())) {
		t.Run(v.Name, func(t *testing.T) {
			for _, x := range v.Exchanges() {
				if got := Answer(x.Request); got != x.Want {
					t.Errorf("%s\n%s\ngot  %s\nwant %s", v.Note, x.Request, got, x.Want)
				}
			}
		})
	}
}

// The Nack that a vector expects matches the request parser's verdict.
func TestDaemonRepliesFollowFromTheVerdicts(t *testing.T) {
	for _, v := range loadAll(t, Names()) {
		if v.Daemon == nil || v.Daemon.Connection != "closed" {
			continue
		}
		t.Run(v.Name, func(t *testing.T) {
			verdict := requestVerdict(t, v)
			reason, ok := verdict.Reason()
			if !ok {
				t.Fatalf("%v has no reason", verdict)
			}
			if got := hex.EncodeToString(frame.AppendNack(nil, reason)); got != v.Daemon.Reply {
				t.Errorf("Nack(%v)\ngot  %s\nwant %s", reason, got, v.Daemon.Reply)
			}
		})
	}
}

func requestVerdict(t *testing.T, v Vector) frame.Verdict {
	t.Helper()
	in := v.Hex
	if v.Kind == KindBatch {
		in = v.Frame
	}
	b, err := hex.DecodeString(in)
	if err != nil {
		t.Fatal(err)
	}
	h, err := frame.ParseRequestHeader(b, 0)
	var body []byte
	if err == nil {
		body, err = frame.ParsePayload(b, h)
	}
	if err == nil {
		_, err = frame.ParseBatch(nil, body, 0, 0)
	}
	if err == nil {
		t.Fatal("accepted")
	}
	return err.(frame.Verdict)
}

func TestVectorsCoverEveryVerdictAndReason(t *testing.T) {
	verdicts, reasons := map[string]bool{}, map[int]bool{}
	for _, v := range loadAll(t, Names()) {
		verdicts[v.Verdict] = true
		if v.Kind == KindNack && v.Fields != nil {
			reasons[v.Fields.Reason] = true
		}
	}
	for v := frame.ErrTruncatedFrame; v < frame.ErrUnexpectedReply; v++ {
		// Only a daemon reports EmptyPayload: empty_push and empty_push_tracked decode
		// successfully.
		if v != frame.ErrEmptyPayload && !verdicts[v.Name()] {
			t.Errorf("no vector has the verdict %s", v.Name())
		}
	}
	for r := range 256 {
		if frame.Reason(r).Known() && !reasons[r] {
			t.Errorf("no vector has the reason %v", frame.Reason(r))
		}
	}
}

// frames.json is frozen. Later additions to v1 belong in the other files.
func TestFrameVectorsStayWithinTheFirstTypes(t *testing.T) {
	vectors, err := Load("frames")
	if err != nil {
		t.Fatal(err)
	}
	for _, v := range vectors {
		if v.Kind == KindFrame && v.Fields != nil && v.Fields.Type > 0x05 {
			t.Errorf("%s has type %#x", v.Name, v.Fields.Type)
		}
	}
}

func TestCodes(t *testing.T) {
	c, err := LoadCodes()
	if err != nil {
		t.Fatal(err)
	}
	// numbered.json has the optional types.
	types, reasons := map[int]bool{int(frame.PushNumbered): true, int(frame.Progress): true}, map[int]bool{}
	for _, x := range c.Types {
		typ := frame.Type(x.Number)
		types[x.Number] = true
		if typ.String() != x.Name || typ.Request() != (x.Sender == "client") || x.Meaning == "" {
			t.Errorf("type %+v: Go has %v, request %v", x, typ, typ.Request())
		}
	}
	for _, x := range c.Reasons {
		r := frame.Reason(x.Number)
		reasons[x.Number] = true
		if r.String() != x.Name || r.Transient() != (x.Connection == "open") || x.Meaning == "" {
			t.Errorf("reason %+v: Go has %v, transient %v", x, r, r.Transient())
		}
	}
	for n := range 256 {
		if frame.Type(n).Known() != types[n] || frame.Reason(n).Known() != reasons[n] {
			t.Errorf("byte %#x: Go and codes.json disagree on whether it is assigned", n)
		}
	}
	checkDurabilities(t, c)
	checkVerdicts(t, c)
	caps := map[string]int{
		"header_bytes": frame.HeaderLen, "trailer_bytes": frame.TrailerLen, "payload_bytes": frame.MaxPayloadBytes,
		"batch_records": frame.MaxBatchRecords, "segment_bytes": frame.MaxSegmentBytes,
		"nack_bytes":        frame.MaxReplyBytes(frame.Nack),
		"ack_tracked_bytes": frame.MaxReplyBytes(frame.AckTracked),
		"ack_batch_bytes":   frame.MaxReplyBytes(frame.AckBatch),
	}
	for name, want := range c.Caps {
		if caps[name] != want {
			t.Errorf("cap %s: Go has %d, codes.json %d", name, caps[name], want)
		}
	}
	if c.WireVersion != frame.Version || len(c.Caps) != len(caps) {
		t.Errorf("version %d, %d caps; Go has %d and %d", c.WireVersion, len(c.Caps), frame.Version, len(caps))
	}
}

func checkDurabilities(t *testing.T, c Codes) {
	t.Helper()
	known := map[int]string{}
	for _, x := range c.Durabilities {
		known[x.Number] = x.Name
		d, ok := frame.ParseDurability(byte(x.Number))
		names := map[record.Durability]string{record.Durable: "Durable", record.Buffered: "Buffered"}
		if !ok || names[d] != x.Name || (int(d) == x.Number) != x.Written {
			t.Errorf("durability %+v: Go has %v, %v", x, d, ok)
		}
	}
	for n := range 256 {
		if _, ok := frame.ParseDurability(byte(n)); ok != (known[n] != "") {
			t.Errorf("durability byte %#x: Go accepts it: %v", n, ok)
		}
	}
}

func checkVerdicts(t *testing.T, c Codes) {
	t.Helper()
	want := map[string]*int{}
	for _, x := range c.Verdicts {
		want[x.Name] = x.Nack
	}
	for v := frame.ErrTruncatedFrame; v <= frame.ErrUnexpectedReply; v++ {
		nack, ok := want[v.Name()]
		r, has := v.Reason()
		if !ok || has != (nack != nil) || has && int(r) != *nack {
			t.Errorf("verdict %s: Go answers %v, %v", v.Name(), r, has)
		}
	}
}

func TestVectorsMatchGenerator(t *testing.T) {
	testtier.Full(t)
	python, err := exec.LookPath("python3")
	if err != nil && os.Getenv("CI") == "true" {
		t.Fatal("missing: python3")
	}
	if err != nil {
		t.Skip("python3 is missing: cannot compare the conformance vectors with their generator")
	}
	if out, err := exec.CommandContext(t.Context(), python, "generate.py", "--check").CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, out)
	}
}

func TestAnswerSkipsUnknownLines(t *testing.T) {
	for _, line := range []string{
		"", " ", "decode", "decode-frame zz", "decode-ack_batch x 00", "encode-frame 1",
		"encode-coordinate 1", "record_id 1", "dance 1",
	} {
		if got := Answer(line); got != Skip {
			t.Errorf("Answer(%q) = %q, want %q", line, got, Skip)
		}
	}
}
