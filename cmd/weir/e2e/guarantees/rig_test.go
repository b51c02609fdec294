//go:build servers && linux

package guarantees

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/internal/test/launch"
	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/memorys3"
	"github.com/weir-agent/weir/internal/test/pgtest"
	"github.com/weir-agent/weir/sources/outboxsource"
)

type event struct {
	Key    string `json:"key"`
	Number int    `json:"n"` // among those of the trial
	Type   string `json:"type,omitempty"`
}

// events returns n events with the numbers from first on.
func events(first, n int, keyOf func(number int) string) (all []event) {
	for number := first; number < first+n; number++ {
		all = append(all, event{Key: keyOf(number), Number: number, Type: "t"})
	}
	return all
}

func oneKey(key string) func(int) string { return func(int) string { return key } }

func twentyKeys(number int) string { return fmt.Sprint("key-", number%20) }

func linesOf(all []event) []byte {
	var lines bytes.Buffer
	for _, e := range all {
		_ = json.NewEncoder(&lines).Encode(e) // a buffer takes everything
	}
	return lines.Bytes()
}

// endpoint keeps the events that it has accepted. The first event of a request decides the answer.
type endpoint struct {
	*httptest.Server

	mu       sync.Mutex
	answer   func(event) int
	accepted []event
}

func (e *endpoint) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil { // weir has stopped
		return
	}
	var got []event
	for line := range bytes.Lines(body) {
		var one event
		if err := json.Unmarshal(line, &one); err != nil {
			panic(err)
		}
		got = append(got, one)
	}
	e.mu.Lock()
	answer := e.answer
	e.mu.Unlock()
	status := answer(got[0])
	if status == http.StatusOK {
		e.mu.Lock()
		e.accepted = append(e.accepted, got...)
		e.mu.Unlock()
	}
	w.WriteHeader(status)
}

func (e *endpoint) answerWith(answer func(event) int) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.answer = answer
}

func (e *endpoint) answerAll(status int) { e.answerWith(func(event) int { return status }) }

func (e *endpoint) got() []event {
	e.mu.Lock()
	defer e.mu.Unlock()
	return slices.Clip(e.accepted)
}

// has reports whether it has accepted all of those events.
func (e *endpoint) has(wanted []event) bool {
	arrived := map[int]bool{}
	for _, got := range e.got() {
		arrived[got.Number] = true
	}
	return !slices.ContainsFunc(wanted, func(w event) bool { return !arrived[w.Number] })
}

// A way brings events into a weir.
type way struct {
	// prepare returns the sections that the way adds to the configuration.
	prepare func(*trial) string
	// enter is called once, with the weir's settings complete. It leaves the weir running.
	enter    func(*trial, []event)
	orderKey string
	// needsDisk is false if the events outlive the weir's data directory.
	needsDisk bool
}

var ways = map[string]way{
	"push": {
		orderKey: "{.key}", needsDisk: true,
		prepare: func(*trial) string { return "" },
		enter: func(t *trial, all []event) {
			t.start()
			t.run(linesOf(all), "push")
		},
	},
	"row": {
		orderKey: "{header.aggregate}",
		prepare: func(t *trial) string {
			t.db = pgtest.Start(t.T, "fsync = off\n")
			t.db.Exec("CREATE ROLE relay LOGIN PASSWORD '"+pgtest.Password+"'",
				outboxsource.SetupSQL(outboxsource.Options{}, "relay"))
			t.env = []string{"DATABASE_URL=" + t.db.URL("relay:"+pgtest.Password)}
			return "[source.outbox]\nurl_env = 'DATABASE_URL'\ndone = 'delete'\n"
		},
		enter: func(t *trial, all []event) {
			list := strings.ReplaceAll(strings.TrimSpace(string(linesOf(all))), "\n", ",")
			t.db.Exec(`INSERT INTO outbox (aggregate, payload) SELECT e->>'key', e FROM jsonb_array_elements('[` + list + `]') e`)
			t.start()
		},
	},
	"adopted": {
		orderKey: "{.key}",
		prepare: func(t *trial) string {
			bucket := memorys3.Start(memorys3.Options{})
			t.Cleanup(bucket.Close)
			t.env = memorys3.Environment()
			return fmt.Sprintf("[handoff]\nurl = %q\ninterval = '100ms'\n", bucket.URL+"/"+memorys3.Bucket+"/fleet")
		},
		enter: func(t *trial, all []event) {
			t.start()
			t.run(nil, "drain", "pause")
			t.run(linesOf(all), "push")
			t.stop()
			t.must(os.RemoveAll(t.weir.Data))
			t.start()
		},
	},
}

// trial is one weir with one way in.
type trial struct {
	*testing.T
	way
	program, dir string
	source       string
	sinks        []string
	env          []string
	db           *pgtest.Server
	weir         *launch.Node
}

// forEachWay runs a test for each way in.
func forEachWay(t *testing.T, test func(*trial)) {
	t.Parallel()
	for name, w := range ways {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			program := launchtest.Build(t, "cmd/weir")
			dir, err := os.MkdirTemp("", "weir") // the path of a socket must be short
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { _ = os.RemoveAll(dir) })
			one := &trial{T: t, way: w, program: program, dir: dir}
			one.source = w.prepare(one)
			test(one)
		})
	}
}

func (t *trial) must(err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// addSink adds an HTTP sink. settings are further lines for its [[sink]].
func (t *trial) addSink(name, settings string) *endpoint {
	e := &endpoint{}
	e.answerAll(http.StatusOK)
	e.Server = httptest.NewServer(e)
	t.Cleanup(e.Close)
	t.sinks = append(t.sinks, fmt.Sprintf("[[sink]]\nname = %q\ntype = 'http'\nhttp.url = %q\n%s\n", name, e.URL, settings))
	return e
}

func (t *trial) ordered() string { return fmt.Sprintf("drain.order_key = %q\n", t.orderKey) }

func (t *trial) start() {
	t.Helper()
	node, err := launch.NewWeir(t.program, t.dir, t.source+"[drain]\nbackoff_max = '1s'\n"+strings.Join(t.sinks, ""))
	t.must(err)
	node.Env = t.env
	t.Cleanup(func() {
		node.Close()
		if t.Failed() && node.Process != nil {
			t.Logf("%s", node.Log)
		}
	})
	t.weir = node
	t.must(node.Start())
}

func (t *trial) stop() {
	t.Helper()
	t.must(t.weir.Stop())
}

// replace stops the weir gracefully, and starts another. That has a new disk, unless the way needs the old one.
func (t *trial) replace() {
	t.Helper()
	t.stop()
	if !t.needsDisk {
		t.must(os.RemoveAll(t.weir.Data))
	}
	t.start()
}

func (t *trial) run(input []byte, args ...string) {
	t.Helper()
	_, err := t.weir.Run(input, args...)
	t.must(err)
}

func (t *trial) await(what string, isDone func() bool) {
	t.Helper()
	launchtest.Until(t.T, what, isDone)
}

// awaitSink waits until the state of the sink with that index is as wanted.
func (t *trial) awaitSink(i int, what string, isWanted func(*admin.SinkState) bool) {
	t.Helper()
	t.await(what, func() bool {
		var st admin.Status
		t.must(t.weir.Admin().Call(t.Context(), http.MethodGet, "/api/v1/status", &st))
		return isWanted(&st.Sinks[i])
	})
}

// wantOnceAndInOrder fails if the endpoint has an event twice, or after a later one of its key.
func (t *trial) wantOnceAndInOrder(e *endpoint) {
	t.Helper()
	last := map[string]int{}
	for _, got := range e.got() {
		if before, isKnown := last[got.Key]; isKnown && got.Number <= before {
			t.Fatalf("event %d of key %s has arrived after event %d", got.Number, got.Key, before)
		}
		last[got.Key] = got.Number
	}
}
