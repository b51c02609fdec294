// Package trouble measures how long a weir binary with default settings takes to deliver the good records
// of a backlog, when other records are bad or the endpoint or the link is.
package trouble

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"time"

	weir "github.com/weir-agent/weir/clients/go"
	"github.com/weir-agent/weir/cmd/weir-bench/internal/endpoint"
	"github.com/weir-agent/weir/cmd/weir-bench/internal/proc"
	"github.com/weir-agent/weir/internal/test/launch"
)

// Case is a backlog and an endpoint.
type Case struct {
	Name string
	// Format is that of the HTTP sink, or empty for the weida sink.
	Format string
	// Backlog has the status that each record gets.
	Backlog []int
	// Flaky is the share of the requests that get 500.
	Flaky float64
	// Outage is for how long all requests get 500, after the first three.
	Outage time.Duration
	// Bytes is the size of a record that crosses a link of slowLink bytes a second, or 0.
	Bytes int
}

const slowLink = 16_000

// Cases returns the cases, with an outage and a large record of these sizes.
func Cases(outage time.Duration, bytes int) []Case {
	n := func(count, status int) []int { return slices.Repeat([]int{status}, count) }
	good := func(count int) []int { return n(count, http.StatusOK) }
	large := fmt.Sprintf("%d bytes at 16 kB/s", bytes)
	return []Case{
		{Name: "2 bad requests, then 149 good", Format: "request", Backlog: append(n(2, 500), good(149)...)},
		{Name: "500 bad requests, then 200 good", Format: "request", Backlog: append(n(500, 500), good(200)...)},
		{Name: "9,000 too old, then 1,000 fresh", Format: "ndjson", Backlog: append(n(9000, 400), good(1000)...)},
		{
			Name:    "every other request has a missing path",
			Format:  "request",
			Backlog: slices.Repeat([]int{404, 200}, 30),
		},
		{
			Name: "100 good between 1,000 bad on each side", Format: "ndjson",
			Backlog: slices.Concat(n(1000, 400), good(100), n(1000, 400)),
		},
		{
			Name:    fmt.Sprintf("%v of 500s that begins under load", outage),
			Format:  "ndjson",
			Backlog: good(20_000),
			Outage:  outage,
		},
		{Name: "half of all requests fail", Format: "ndjson", Backlog: good(100_000), Flaky: 0.5},
		{Name: "four in five requests fail", Format: "ndjson", Backlog: good(100_000), Flaky: 0.8},
		{Name: large + ", HTTP", Format: "raw", Backlog: good(1), Bytes: bytes},
		{Name: large + ", weida", Backlog: good(1), Bytes: bytes},
	}
}

// Result is what became of a case's good records.
type Result struct {
	Good, Arrived int
	// Took is the time until the last one arrived, from the start or from the end of the outage.
	Took time.Duration
	// Requests counts the HTTP requests, and Sent the bytes that crossed a slow link to a broker.
	Requests, Sent int64
	SetAside       int64 // records, good or bad, that were made dead letters or parked
}

// Binaries are the programs under test.
type Binaries struct{ Weir, Weida string }

// Run measures c in the empty directory dir. It gives up after limit, which begins when the outage ends.
func Run(ctx context.Context, dir string, b Binaries, c Case, limit time.Duration) (r Result, err error) {
	script := &script{Case: c, arrived: map[int]bool{}}
	var speed int64
	if c.Bytes > 0 {
		speed = slowLink
	}
	e, err := endpoint.StartSlow(script.answer, speed)
	if err != nil {
		return r, err
	}
	defer e.Close()
	sink := fmt.Sprintf("type = \"http\"\n[sink.http]\nurl = %q\nformat = %q\n", e.URL, c.Format)
	var link *slowRelay
	if c.Format == "" {
		if link, err = startSlowBroker(ctx, dir, b.Weida); err != nil {
			return r, err
		}
		defer link.close()
		sink = fmt.Sprintf("type = \"weida\"\n[sink.weida]\nurl = %q\n", link.url)
	}
	config := filepath.Join(dir, "weir.toml")
	if err := os.WriteFile(config, []byte("[sink]\n"+sink), 0o600); err != nil {
		return r, err
	}
	d, err := proc.Start(ctx, b.Weir, filepath.Join(dir, "data"), "--config", config)
	if err != nil {
		return r, err
	}
	defer d.End(os.Kill)
	err = errors.Join(d.Post(ctx, "/api/v1/drain/pause"), push(ctx, d.Socket, c), d.Post(ctx, "/api/v1/drain/resume"))
	r.Good = len(slices.DeleteFunc(slices.Clone(c.Backlog), func(status int) bool { return status != http.StatusOK }))
	admin := launch.Admin(filepath.Join(dir, "data", "admin.sock"))
	for began := time.Now().Add(c.Outage); err == nil && r.Arrived < r.Good && r.Took < limit; {
		time.Sleep(100 * time.Millisecond)
		var st launch.Status
		if st, err = admin.Status(ctx); err != nil {
			break
		}
		r.Took, r.SetAside = time.Since(began), st.Shards[0].Drain.DeadLettered
		r.Arrived, r.Requests = script.counts()
		if link != nil {
			r.Arrived, r.Sent = int(st.Shards[0].Drain.Delivered), link.Sent.Load()
		}
	}
	return r, err
}

// noise returns n bytes without a newline. They do not compress, so all of them have to cross the link.
func noise(n int) []byte {
	b := make([]byte, max(n, 0))
	rand.Read(b)
	return bytes.ReplaceAll(b, []byte("\n"), []byte(" "))
}

// push stores the backlog. Each record starts with its status and its number.
func push(ctx context.Context, socket string, c Case) error {
	var all [][]byte
	for i, status := range c.Backlog {
		head := fmt.Sprintf("%d %d ", status, i)
		all = append(all, append([]byte(head), noise(c.Bytes-len(head))...))
	}
	client := weir.New(weir.Options{Path: socket})
	defer client.Close()
	if len(all) == 1 { // the largest record fits no batch
		return client.Push(ctx, weir.Durable, all[0])
	}
	for batch := range slices.Chunk(all, 1000) {
		if acked, err := client.PushBatch(ctx, weir.Durable, batch); err != nil || slices.Contains(acked, false) {
			return errors.Join(errors.New("trouble: the backlog was not stored"), err)
		}
	}
	return nil
}
