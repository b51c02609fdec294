package handoff

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"

	"github.com/weir-agent/weir/internal/format/uplink"
)

// These tests put things into the bucket that no weir has written.

func (w *world) plant(name string, data []byte) {
	w.locked(func() { w.bucket.objects[name] = simObject{data: data, tag: "planted", writtenAt: time.Now()} })
}

// plainObject returns an object with a valid checksum, whatever its content.
func plainObject(records, size uint32, batch []byte) []byte {
	object := []byte(magic)
	for _, n := range []uint32{version, 0, records, size, 0} {
		object = binary.LittleEndian.AppendUint32(object, n)
	}
	return appendChecksum(append(object, batch...))
}

func oneRecord(payload []byte, keys ...[]byte) []byte {
	head := &uplink.Head{Segment: "shard_00/seg_00000001-0000000000000001.wab.sealed"}
	c := &codec{keys: func() [][]byte { return keys }}
	return c.encode([]uplink.Record{{Head: head, Index: 1, Payload: payload}}, nil)
}

func withByte(object []byte, at int, value byte) []byte {
	object = slices.Clone(object)
	object[at] = value
	return object
}

func TestAnUnusableObjectIsReportedAndStays(t *testing.T) {
	valid := oneRecord([]byte("text"))
	sealed := oneRecord([]byte("text"), testKeys[0])
	encoder, _ := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1))
	bomb := bytes.Repeat(encoder.EncodeAll(make([]byte, 1<<20), nil), 4<<10) // 4 GiB
	tampered := appendChecksum(withByte(sealed, 60, ^sealed[60])[:len(sealed)-checksumBytes])
	for name, c := range map[string]struct {
		object []byte
		reason string
		// stopsBacklog is true if the later objects are left to a weir that can read this one.
		stopsBacklog bool
	}{
		"empty":          {object: []byte{}, reason: "not an object of weir's"},
		"foreign":        {object: []byte("<html>"), reason: "not an object of weir's"},
		"only a magic":   {object: []byte(magic), reason: "ends too early"},
		"cut":            {object: valid[:len(valid)-5], reason: "checksum"},
		"flipped":        {object: withByte(valid, 30, ^valid[30]), reason: "checksum"},
		"tampered":       {object: tampered, reason: "changed after it was encrypted"},
		"oversized":      {object: make([]byte, maxObjectBytes+1), reason: "larger than the limit of 18 MiB"},
		"announced bomb": {object: plainObject(1, 1<<32-1, bomb), reason: "the limit is 17825792"},
		"hidden bomb":    {object: plainObject(1, 100, bomb), reason: "the batch is damaged"},
		"many records":   {object: plainObject(1<<32-1, 100, nil), reason: "its name says 1"},
		"version 0": {
			object: appendChecksum(withByte(valid, versionAt, 0)[:len(valid)-checksumBytes]), reason: "damaged",
		},
		"too many marks": {
			object: appendChecksum(withByte(valid, headerBytes+sizesBytes, 200)[:len(valid)-checksumBytes]),
			reason: "its marks are invalid",
		},
		"later":       {object: withByte(valid, versionAt, 3), reason: "has version 3", stopsBacklog: true},
		"another key": {object: oneRecord([]byte("x"), testKeys[1]), reason: "needs the key", stopsBacklog: true},
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, 1, func(w *world) {
				w.keys = testKeys[:1]
				w.orphan(4)
				backlog, _, _ := strings.Cut(w.objectNames()[0], "/")
				betweenTheShards := backlogName(backlog).path(objectName{segment: 99, records: 1, token: env{}.token()})
				w.plant(betweenTheShards, c.object)
				p := w.start()
				time.Sleep(time.Minute)

				wantMissing := 0
				wantObjects := 1
				if c.stopsBacklog {
					wantMissing = 2
					wantObjects = 2
				}
				names := w.objectNames()
				if w.missing() != wantMissing || len(names) != wantObjects || !slices.Contains(names, betweenTheShards) {
					t.Errorf("%d records are missing, and the bucket has %q", w.missing(), names)
				}
				w.wantStatus(p, c.reason, func(h *Status) bool {
					isNamed := strings.Contains(h.LastRefusal, betweenTheShards) && strings.Contains(h.LastRefusal, c.reason)
					return isNamed && h.RefusedObjects == 1 && h.Backlogs[0].State == BacklogRefused && !h.Busy
				})
				w.wantLog(p, "cannot adopt an object")
			})
		})
	}
}

func TestOddNamesAreReportedAndStay(t *testing.T) {
	simulate(t, 1, func(w *world) {
		w.orphan(4)
		backlog, _, _ := strings.Cut(w.objectNames()[0], "/")
		odd := []string{
			"notes.txt", "staging/x", ".lease", "../up.lease", "\x1b[2J\n<b>.lease", backlog + "x.lease",
			backlog + "/README", backlog + "/deeper/x", backlog + "/\x00" + strings.Repeat("\xff", 900),
			backlogName(backlog).path(objectName{first: 2, last: 1, records: 1, token: env{}.token()}),
		}
		for _, name := range odd {
			w.plant(name, []byte("text"))
		}
		p := w.start()
		time.Sleep(time.Minute)
		slices.Sort(odd)
		if names := w.objectNames(); w.missing() > 0 || !slices.Equal(names, odd) {
			t.Errorf("%d records are missing, and the bucket has %q", w.missing(), names)
		}
		w.wantStatus(p, "a printable refusal", func(h *Status) bool {
			isPrintable := !strings.ContainsFunc(h.LastRefusal, func(r rune) bool { return !strconv.IsPrint(r) })
			return h.RefusedObjects == len(odd) && isPrintable && len(h.LastRefusal) < 1000
		})
	})
}

func TestALeaseFromTheFutureExpiresToo(t *testing.T) {
	simulate(t, 1, func(w *world) {
		w.orphan(4)
		backlog, _, _ := strings.Cut(w.objectNames()[0], "/")
		w.locked(func() {
			w.bucket.objects[backlogName(backlog).lease()] = simObject{tag: "x", writtenAt: time.Now().Add(time.Hour)}
		})
		w.start()
		w.settle(leaseTime + 5*time.Second)
	})
}

// endlessBucket has a further page after each page.
type endlessBucket struct {
	Bucket
	pageEntries int
}

func (b endlessBucket) List(_ context.Context, _, token string) (Page, error) {
	return Page{Entries: make([]Entry, b.pageEntries), Next: fmt.Sprint(len(token))}, nil
}

func TestAnEndlessListingIsCutAndReported(t *testing.T) {
	for pageEntries, wantPages := range map[int]uint64{0: maxListedPages, 1000: maxListedEntries / 1000} {
		c := &client{bucket: endlessBucket{pageEntries: pageEntries}}
		failures := &trouble{log: discard, failing: map[any]failure{}}
		d := newDirectory(c, failures)
		_ = d.list(t.Context())
		var st Status
		d.describe(&st, nil)
		_, err := failures.current()
		if err != errTooManyEntries || c.requests().List != wantPages || !st.Busy {
			t.Errorf("with pages of %d: %v after %+v", pageEntries, err, c.requests())
		}
	}
}

func FuzzDecode(f *testing.F) {
	f.Add(oneRecord([]byte("text")))
	f.Add(oneRecord([]byte("text"), testKeys[0]))
	c := &codec{keys: func() [][]byte { return testKeys }}
	f.Fuzz(func(t *testing.T, object []byte) {
		// A valid checksum lets the changes reach what comes after it.
		object = appendChecksum(slices.Clone(object[:max(len(object)-checksumBytes, 0)]))
		records, _, err := c.decode(object, 1)
		if err == nil && len(records) != 1 {
			t.Errorf("%d records", len(records))
		}
	})
}
