package weidasink

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/sinktest"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/weida"
)

// The broker receives each record's payload, id and metadata.
func TestMessage(t *testing.T) {
	b := newBroker(t, brokerOptions{})
	s := sinktest.Open(t, New, Options{
		URL: b.url(), Topic: "orders.new", ContentType: "text/plain",
		IdentityDir: filepath.Join(t.TempDir(), "key"),
	})
	batch := sinktest.BatchOf("one", strings.Repeat("x", record.MaxBytes))
	want{sinks.Delivered, nil}.check(t, s.Deliver(t.Context(), batch), 2)
	got := b.all()
	if len(got) != 2 {
		t.Fatalf("%d requests", len(got))
	}
	if len(got[0].body) > len(got[1].body) {
		got[0], got[1] = got[1], got[0]
	}
	for i, a := range got {
		r := batch.Records[i]
		id, there := a.meta.Extension(RecordIDExtension)
		if !there || id != string(r.ID[:]) {
			t.Errorf("record %d: id %x, want %x", i, id, r.ID)
		}
		if a.meta.Topic != weida.Some("orders.new") || a.meta.ContentType != "text/plain" ||
			a.meta.ContentLen != weida.Some(uint64(len(r.Payload))) {
			t.Errorf("record %d: %+v", i, a.meta)
		}
		if !bytes.Equal(a.body, r.Payload) {
			t.Errorf("record %d: another payload", i)
		}
		if peer, ok := a.meta.Peer.Fingerprint(); !ok || peer.String() != s.Identity() {
			t.Errorf("record %d: sent by %v, want %s", i, a.meta.Peer, s.Identity())
		}
	}
}

// Records refused by a stopping node go to another node within the same attempt.
func TestFailoverFromStoppingNode(t *testing.T) {
	stays := newBroker(t, brokerOptions{})
	var drained sync.WaitGroup
	defer drained.Wait()
	var stops *broker
	stops = newBroker(t, brokerOptions{handler: func(n int, r *weida.IncomingRequest, body []byte) {
		if n == 0 {
			drained.Go(func() { _, _ = stops.rt.Drain(long) }) // the result does not matter
		}
		confirm(weida.LevelStored)(n, r, body)
	}})
	s := sinktest.Open(t, New, Options{URL: stops.url() + "," + stays.url()})
	batch := sinktest.BatchOf(strings.Split(strings.Repeat("x ", 1000), " ")...)
	for range 3 { // the link to the stopping node may come up late
		want{sinks.Delivered, nil}.check(t, s.Deliver(t.Context(), batch), len(batch.Records))
	}
	if len(stops.all()) == 0 || len(stays.all()) == 0 {
		t.Errorf("one got %d records, the other %d; want some at each", len(stops.all()), len(stays.all()))
	}
}

// By default the sink is anonymous and sends no topic.
func TestDefaults(t *testing.T) {
	b := newBroker(t, brokerOptions{})
	s := sinktest.Open(t, New, Options{URL: b.url()})
	want{sinks.Delivered, nil}.check(t, s.Deliver(t.Context(), sinktest.BatchOf("one")), 1)
	m := b.all()[0].meta
	if _, ok := m.Peer.Fingerprint(); ok || m.Topic.Set || m.ContentType != "application/octet-stream" ||
		s.Identity() != "" {
		t.Errorf("got %+v of %q", m, s.Identity())
	}
}

// The key is created once and reused by later sinks.
func TestIdentityPersists(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "key")
	id, err := weida.GenerateIdentity()
	if err != nil {
		t.Fatal(err)
	}
	o := Options{URL: (&broker{id: id, addr: "127.0.0.1:1"}).url(), IdentityDir: dir}
	first, second := sinktest.Open(t, New, o).Identity(), sinktest.Open(t, New, o).Identity()
	if first == "" || first != second {
		t.Errorf("got %q, then %q", first, second)
	}
	if err := os.WriteFile(filepath.Join(dir, "identity.pem"), []byte("garbage"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := New(o); err == nil || !strings.HasPrefix(err.Error(), "sink.weida.identity_dir: ") {
		t.Errorf("New with a broken identity: %v", err)
	}
}

// The sink presents its key to a QUIC broker even if a Unix socket is listed first.
func TestIdentityWithMixedAddresses(t *testing.T) {
	o := Options{IdentityDir: filepath.Join(t.TempDir(), "key"), Timeout: long}
	dir, err := weida.OpenIdentityDir(o.IdentityDir)
	if err != nil {
		t.Fatal(err)
	}
	id, err := dir.Current()
	if err != nil {
		t.Fatal(err)
	}
	trust := weida.TrustPins(id.Fingerprint())
	b := newBroker(t, brokerOptions{clients: &trust})
	o.URL = "weida+unix://%2Fmissing.sock" + path + "," + b.url()
	want{sinks.Delivered, nil}.check(t, sinktest.Open(t, New, o).Deliver(t.Context(), sinktest.BatchOf("a")), 1)
}

// MaxInFlight is reached but never exceeded, across all batches.
func TestInFlight(t *testing.T) {
	const most, batches, each = 4, 3, 8
	var mu sync.Mutex
	inFlight, peak := 0, 0
	full, arrived := make(chan struct{}), make(chan struct{})
	b := newBroker(t, brokerOptions{handler: func(n int, r *weida.IncomingRequest, body []byte) {
		if n == 0 {
			close(arrived)
		}
		mu.Lock()
		inFlight++
		peak = max(peak, inFlight)
		if inFlight == most && n < most {
			close(full)
		}
		mu.Unlock()
		<-full // hold the first requests until the limit is reached
		mu.Lock()
		inFlight--
		mu.Unlock()
		confirm(weida.LevelStored)(n, r, body)
	}})
	s := sinktest.Open(t, New, Options{URL: b.url(), MaxInFlight: most, Timeout: long})
	var wg sync.WaitGroup
	// The batches must not wait for this record, although each would fill the limit alone.
	wg.Go(func() { want{sinks.Delivered, nil}.check(t, s.Deliver(t.Context(), sinktest.BatchOf("first")), 1) })
	<-arrived
	for i := range batches {
		wg.Go(func() {
			var payloads []string
			for j := range each {
				payloads = append(payloads, fmt.Sprint(i, j))
			}
			want{sinks.Delivered, nil}.check(t, s.Deliver(t.Context(), sinktest.BatchOf(payloads...)), each)
		})
	}
	wg.Wait()
	mu.Lock()
	if peak != most {
		t.Errorf("%d records were in flight, want %d", peak, most)
	}
	mu.Unlock()
	if n := len(b.all()); n != 1+batches*each {
		t.Errorf("%d records arrived", n)
	}
}

func TestOneInFlightKeepsTheOrder(t *testing.T) {
	b := newBroker(t, brokerOptions{})
	s := sinktest.Open(t, New, Options{URL: b.url(), MaxInFlight: 1})
	batch := sinktest.BatchOf("a", "b", "c", "d", "e", "f")
	want{sinks.Delivered, nil}.check(t, s.Deliver(t.Context(), batch), 6)
	for i, a := range b.all() {
		if !bytes.Equal(a.body, batch.Records[i].Payload) {
			t.Errorf("record %d is %q", i, a.body)
		}
	}
}

// The sink reconnects to a new broker at the same address only if it has the same key.
func TestBrokerComesBack(t *testing.T) {
	first := newBroker(t, brokerOptions{})
	s := sinktest.Open(t, New, Options{URL: first.url(), ConnectTimeout: long})
	want{sinks.Delivered, nil}.check(t, s.Deliver(t.Context(), sinktest.BatchOf("one")), 1)
	first.close(t)

	impostor := newBroker(t, brokerOptions{addr: first.addr})
	for { // redialing happens in the background
		out := s.Deliver(t.Context(), sinktest.BatchOf("two"))
		if out[0].Verdict == sinks.Hold {
			want{sinks.Hold, []string{"different key", impostor.id.Fingerprint().String()}}.check(t, out, 1)
			break
		}
		want{sinks.Retry, nil}.check(t, out, 1)
	}
	impostor.close(t)
	if n := len(impostor.all()); n != 0 {
		t.Errorf("%d records went to another key", n)
	}

	back := newBroker(t, brokerOptions{addr: first.addr, id: first.id})
	for {
		out := s.Deliver(t.Context(), sinktest.BatchOf("two"))
		if out[0].Verdict == sinks.Delivered {
			break
		}
		want{sinks.Retry, nil}.check(t, out, 1)
	}
	if got := back.all(); len(got) == 0 || string(got[0].body) != "two" {
		t.Errorf("got %v", got)
	}
}

// Cancellation and Close both interrupt a Deliver that is waiting for a link.
func TestStopWithoutALink(t *testing.T) {
	id, err := weida.GenerateIdentity()
	if err != nil {
		t.Fatal(err)
	}
	unreachable := &broker{id: id, addr: silent(t)}
	for _, tc := range []struct {
		name  string
		lost  bool // a link existed earlier
		close bool // close the sink instead of canceling the attempt
	}{
		{"first dial, canceled", false, false},
		{"first dial, closed", false, true},
		{"lost link, canceled", true, false},
		{"lost link, closed", true, true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			at := unreachable
			if tc.lost {
				at = newBroker(t, brokerOptions{})
			}
			s := sinktest.Open(t, New, Options{URL: at.url(), ConnectTimeout: long, Timeout: long})
			if tc.lost {
				want{sinks.Delivered, nil}.check(t, s.Deliver(t.Context(), sinktest.BatchOf("one")), 1)
				at.close(t)
			}
			ctx, cancel := context.WithCancel(t.Context())
			defer cancel()
			const batches = 3
			results := make(chan []sinks.Outcome)
			for range batches {
				go func() { results <- s.Deliver(ctx, sinktest.BatchOf("two", "three")) }()
			}
			if tc.close {
				if err := s.Close(); err != nil {
					t.Error(err)
				}
			} else {
				cancel()
			}
			for range batches {
				want{sinks.Retry, nil}.check(t, <-results, 2)
			}
		})
	}
}

// A Unix socket needs no keys.
func TestOverASocket(t *testing.T) {
	b := newBroker(t, brokerOptions{path: "/other"})
	l := b.rt.Listener()
	replier, err := l.Replier(path)
	if err != nil {
		t.Fatal(err)
	}
	socket := filepath.Join(t.TempDir(), "s")
	if _, err := l.BindUnix(socket); err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		b.serve(replier, confirm(weida.LevelStored))
	}()
	t.Cleanup(func() {
		b.close(t)
		<-done
	})
	dir := filepath.Join(t.TempDir(), "key")
	s := sinktest.Open(t, New, Options{URL: "weida+unix://" + url.PathEscape(socket) + path, IdentityDir: dir})
	want{sinks.Delivered, nil}.check(t, s.Deliver(t.Context(), sinktest.BatchOf("one", "two")), 2)
	if _, err := os.Lstat(dir); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("an unneeded key was created: %v", err)
	}
}

// All invalid options are reported together, each by its key.
func TestOptionsCheck(t *testing.T) {
	good := "weida://sha256:" + strings.Repeat("a", 64) + "@host:7443/q"
	for _, tc := range []struct {
		name string
		o    Options
		want []string
	}{
		{"good", Options{URL: good}, nil},
		{"nothing", Options{}, []string{"url: is required"}},
		{"no address", Options{URL: "http://host/"}, []string{"url: invalid address"}},
		{"no pin", Options{URL: "weida://host:7443/q"}, []string{"url: does not identify the hub or broker"}},
		{"a bus", Options{URL: "weida+inproc://bus/q"}, []string{"url: has an unsupported scheme"}},
		{
			"labels",
			Options{URL: good, Topic: strings.Repeat("x", 257), ContentType: "\xff"},
			[]string{"topic: has 257 bytes", "content_type: is not UTF-8"},
		},
		{
			"ack",
			Options{URL: good, RequiredAck: "processed"},
			[]string{`required_ack: "processed" is not one of stored, replicated, written, accepted`},
		},
		{
			"numbers",
			Options{URL: good, MaxInFlight: 5000, MaxRecordBytes: -1, ConnectTimeout: -1, Timeout: -1},
			[]string{"max_in_flight: 5000", "max_record_bytes: -1", "connect_timeout: -1ns", "timeout: -1ns"},
		},
	} {
		t.Run(tc.name, func(t *testing.T) {
			err := tc.o.Check()
			var got []string
			if err != nil {
				got = strings.Split(err.Error(), "\n")
			}
			if len(got) != len(tc.want) {
				t.Fatalf("got %q, want %d faults", got, len(tc.want))
			}
			for i, w := range tc.want {
				if !strings.HasPrefix(got[i], "sink.weida."+w) {
					t.Errorf("got %q, want %q", got[i], w)
				}
			}
			if _, newErr := New(tc.o); err != nil && newErr == nil {
				t.Error("New accepted options that Check rejects")
			}
		})
	}
}
