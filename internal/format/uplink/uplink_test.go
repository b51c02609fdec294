package uplink

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"errors"
	"math/rand/v2"
	"os"
	"reflect"
	"runtime"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/klauspost/compress/zstd"

	"github.com/weir-agent/weir/wab/record"
)

func generated(seed uint64) []Record {
	rng := rand.New(rand.NewPCG(seed, 0))
	heads := []*Head{
		{},
		{Segment: "shard_00/a", HasDetails: true},
		{Segment: "shard_00/a", Origin: record.Origin{Host: "édge", Source: "socket", Via: Hop("", 1)}},
		{Segment: "shard_01/b", Origin: record.Origin{Kind: record.KindRequest, Peer: "p", Via: Hop("", 1) + Hop("", 2)}},
	}
	records := make([]Record, rng.IntN(30))
	for i := range records {
		r := Record{Head: heads[rng.IntN(len(heads))], Appended: int64(rng.Uint64()), Payload: bytes.Repeat([]byte{byte(i)}, rng.IntN(300))}
		if r.Segment == "" {
			r.ID[rng.IntN(32)] = 1
		} else {
			r.Index = 1 + rng.Uint64N(1000)
		}
		if r.HasDetails {
			r.Details = bytes.Repeat([]byte{'d'}, rng.IntN(200))
		}
		records[i] = r
	}
	return records
}

func TestRecordsSurviveBothFormats(t *testing.T) {
	var codec Codec
	var writer, reader Envelopes
	for seed := range uint64(200) {
		records := generated(seed)
		h, body := codec.Encode(records)
		h, err := ParseHeader(h.String())
		if err != nil || len(body) > h.MaxBodyBytes() {
			t.Fatalf("seed %d: %d bytes, %v", seed, len(body), err)
		}
		if got, _, err := codec.Decode(h, body); err != nil || !reflect.DeepEqual(got, records) {
			t.Fatalf("seed %d: the batch gave %v, %v", seed, got, err)
		}
		for _, r := range records {
			envelope := writer.Append(nil, &r)
			got, err := reader.Parse(append(envelope, r.Payload...))
			if err != nil || !reflect.DeepEqual(got, r) || len(envelope) > writer.Size(&r) {
				t.Fatalf("seed %d: the envelope gave %v, %v", seed, got, err)
			}
			if _, err := reader.Parse(envelope[:len(envelope)-1]); err == nil {
				t.Fatalf("seed %d: a cut envelope was read", seed)
			}
		}
	}
}

func TestTheLargestRecordsFit(t *testing.T) {
	name := strings.Repeat("n", MaxNameBytes)
	head := &Head{Segment: name, Origin: record.Origin{Host: name, Source: name, Peer: name, Via: strings.Repeat(Hop("", 1), MaxHops)}}
	noise := make([]byte, record.MaxBytes)
	rand.NewChaCha8([32]byte{}).Read(noise)
	records := []Record{{Head: head, Index: maxIndex, Payload: noise}, {Head: head, Index: 1, Payload: noise}}
	if size := new(Envelopes).Size(&records[0]); size > MaxEnvelopeBytes {
		t.Errorf("the envelope has %d bytes", size)
	}
	var codec Codec
	h, body := codec.Encode(records[:Fitting(records)])
	if got, _, err := codec.Decode(h, body); err != nil || len(got) != 1 || h.Bytes > MaxBytes || len(body) > h.MaxBodyBytes() {
		t.Errorf("%+v in %d bytes: %v", h, len(body), err)
	}
}

func TestDamageNeverChangesARecord(t *testing.T) {
	var codec Codec
	records := generated(3)
	h, body := codec.Encode(records)
	for at := range body {
		if _, _, err := codec.Decode(h, body[:at]); err == nil {
			t.Fatalf("a batch cut at %d was read", at)
		}
		flipped := bytes.Clone(body)
		flipped[at] ^= 0x10
		if got, _, err := codec.Decode(h, flipped); err == nil && !reflect.DeepEqual(got, records) {
			t.Fatalf("a bit in byte %d changed the records", at)
		}
	}
}

func TestABombIsRefusedWithinItsDeclaredSize(t *testing.T) {
	var bomb bytes.Buffer
	w, _ := zstd.NewWriter(&bomb, zstd.WithEncoderLevel(zstd.SpeedFastest)) // a stream does not state its size
	w.Write(make([]byte, 12<<20))
	w.Close()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	_, _, err := new(Codec).Decode(Header{Records: 1, Bytes: 10_000}, bomb.Bytes())
	runtime.ReadMemStats(&after)
	if took := after.TotalAlloc - before.TotalAlloc; err == nil || took > 2<<20 {
		t.Errorf("it took %d bytes: %v", took, err)
	}
}

type budget struct {
	read       func([]byte) (int, error)
	held, most int
}

func (b *budget) Read(p []byte) (int, error) { return b.read(p) }
func (b *budget) Release(n int)              { b.held -= n }

func (b *budget) Hold(n int) bool {
	if b.held+n > b.most {
		return false
	}
	b.held += n
	return true
}

func TestABodyIsChargedAsItArrives(t *testing.T) {
	for _, c := range []struct {
		size, hint, limit, budget int
		want                      error
	}{
		{100_000, 100_000, 100_000, 100_001, nil},
		{100_000, 7, 200_000, 1 << 20, nil},
		{10, 1 << 24, 1 << 24, 16 << 10, nil},
		{100_001, 0, 100_000, 1 << 20, ErrTooLarge},
		{100_000, 0, 100_000, 50_000, ErrNoMemory},
	} {
		b := &budget{read: iotest.DataErrReader(bytes.NewReader(make([]byte, c.size))).Read, most: c.budget}
		body, err := ReadBody(b, uint64(c.hint), c.limit)
		if !errors.Is(err, c.want) || b.held != cap(body) || err == nil && len(body) != c.size {
			t.Errorf("%+v: %d bytes, %d held, %v", c, len(body), b.held, err)
		}
	}
}

type hexBytes []byte

func (h *hexBytes) UnmarshalText(text []byte) (err error) {
	*h, err = hex.AppendDecode([]byte{}, text)
	return err
}

// The vectors come from a generator that shares no code with this package.
func TestVectors(t *testing.T) {
	var file struct {
		Batches []struct {
			Name, Error  string
			Header, Body hexBytes
			Records      []struct {
				Segment, Host, Source, ID string
				Details                   string
				Kind                      byte
				Index                     uint64
				Appended                  int64 `json:",string"`
				Payload, Envelope         hexBytes
			}
		}
		Confirms []struct {
			Name, Error string
			Records     int
			Payload     hexBytes
			Refusals    Refusals
		}
	}
	text, err := os.ReadFile("../../../conformance/vectors/weida_record_batches.json")
	if err := errors.Join(err, json.Unmarshal(text, &file)); err != nil || len(file.Batches) == 0 || len(file.Confirms) == 0 {
		t.Fatal(err)
	}
	for _, v := range file.Batches {
		var got []Record
		h, err := ParseHeader(string(v.Header))
		if err == nil {
			got, _, err = new(Codec).Decode(h, v.Body)
		}
		if (err != nil) != (v.Error != "") || errors.Is(err, ErrTooLarge) != (v.Error == "TooLarge") || len(got) != len(v.Records) {
			t.Fatalf("%s: %d records, %v", v.Name, len(got), err)
		}
		for i, want := range v.Records {
			r := got[i]
			envelope := new(Envelopes).Append(nil, &r)
			if r.Segment != "" {
				r.ID = record.ComputeID(r.Segment, r.Index, r.Payload)
			}
			have := want
			have.Segment, have.Host, have.Source, have.ID, have.Kind = r.Segment, r.Host, r.Source, r.ID.String(), r.kindCode()
			have.Details = string(r.Details)
			have.Index, have.Appended, have.Payload, have.Envelope = r.Index, r.Appended, r.Payload, envelope
			if !reflect.DeepEqual(have, want) {
				t.Errorf("%s: record %d is %+v, want %+v", v.Name, i, have, want)
			}
		}
	}
	for _, v := range file.Confirms {
		got, err := ParseRefusals(v.Payload, v.Records)
		if (err != nil) != (v.Error != "") || !reflect.DeepEqual(got, v.Refusals) || err == nil && !bytes.Equal(got.Encode(), v.Payload) {
			t.Errorf("%s: %+v, %v", v.Name, got, err)
		}
	}
}

func FuzzBatch(f *testing.F) {
	var codec Codec
	unpack, _ := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1))
	for seed := range uint64(8) {
		h, body := codec.Encode(generated(seed))
		plain, _ := unpack.DecodeAll(body, nil)
		f.Add(plain, uint8(h.Records), uint16(h.Bytes))
		f.Add(body, uint8(h.Records), uint16(h.Bytes))
	}
	f.Fuzz(func(t *testing.T, b []byte, count uint8, size uint16) {
		ParseHeader(string(b))
		new(Envelopes).Parse(b)
		codec.Decode(Header{Records: int(count), Bytes: int(size)}, b)
		refused, _ := ParseRefusals(b, int(count))
		for _, r := range refused {
			if r.First+r.Count > int(count) {
				t.Fatalf("%+v is beyond %d records", r, count)
			}
		}
		records := make([]Record, count)
		if parseBatch(b, records) != nil {
			return
		}
		if again, _, err := codec.Decode(codec.Encode(records)); err != nil || !reflect.DeepEqual(again, records) {
			t.Fatalf("what was read cannot be written: %v", err)
		}
	})
}

func TestAWindowFollowsTheLastConfirm(t *testing.T) {
	var w Window
	w.Enter()
	w.Enter()
	w.Resize(Share(1, false))
	w.Leave()
	retry := w.Enter()
	if retry == nil {
		t.Fatal("two batches fit into a share of one")
	}
	w.Resize("")
	w.Leave()
	<-retry
	for range 1000 {
		if w.Enter() != nil {
			t.Fatal("the limit has stayed")
		}
	}
}
