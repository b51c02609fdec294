package receivertest

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"strconv"
	"sync"
	"testing"
	"time"

	weir "github.com/weir-agent/weir/clients/go"
	"github.com/weir-agent/weir/internal/test/launch"
	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/httpsink"
	"github.com/weir-agent/weir/sinks/sinktest"
)

// windowedLoki follows Loki's documentation: it rejects a line that is more than an hour older than the newest of its
// stream, stores the rest of the request, and ignores exact duplicates.
type windowedLoki struct {
	*httptest.Server
	flaky bool // some requests fail before they are stored, and some after

	mu       sync.Mutex
	requests int
	newest   map[string]int64
	isLate   map[[3]string]bool // by stream, time and text
}

func startWindowedLoki(t *testing.T, flaky bool) *windowedLoki {
	l := &windowedLoki{flaky: flaky, newest: map[string]int64{}, isLate: map[[3]string]bool{}}
	l.Server = httptest.NewServer(l)
	t.Cleanup(l.Close)
	return l
}

func (l *windowedLoki) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var push struct {
		Streams []struct {
			Stream map[string]string
			Values [][2]string
		}
	}
	err := json.NewDecoder(r.Body).Decode(&push)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.requests++
	if err != nil || l.flaky && l.requests%13 == 1 {
		w.WriteHeader(http.StatusInternalServerError)
		return
	}
	rejects := false
	for _, s := range push.Streams {
		stream := fmt.Sprint(s.Stream)
		for _, v := range s.Values {
			at, _ := strconv.ParseInt(v[0], 10, 64)
			if at < l.newest[stream]-int64(time.Hour) {
				rejects = true
				continue
			}
			l.newest[stream] = max(l.newest[stream], at)
			l.isLate[[3]string{stream, v[0], v[1]}] = s.Stream["weir_late"] != ""
		}
	}
	if rejects {
		http.Error(w, "entry ignored, reason: 'entry too far behind'", http.StatusBadRequest)
	} else if l.flaky && l.requests%13 == 5 {
		w.WriteHeader(http.StatusInternalServerError)
	}
}

// wantOnce checks that n different lines are stored once each, and returns how many are in late streams.
func (l *windowedLoki) wantOnce(t *testing.T, n int) (late int) {
	t.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	texts := map[string]bool{}
	for entry, isLate := range l.isLate {
		texts[entry[2]] = true
		if isLate {
			late++
		}
	}
	if len(texts) != n || len(l.isLate) != n {
		t.Errorf("Loki has %d entries for %d lines, want %d", len(l.isLate), len(texts), n)
	}
	return late
}

func linesOfADay(n int) (lines []string) {
	for i := range n {
		lines = append(lines, fmt.Sprintf(`{"at":%d,"pod":%d}`, 1790000000+i*86400/n, i%3))
	}
	return lines
}

func TestLokiStoresTheBacklogOfADayInOneStream(t *testing.T) {
	testtier.Extended(t)
	t.Parallel()
	loki := startWindowedLoki(t, true)
	d := startWeir(t, documented(t, "Loki")+"time_field = '{.at}'", loki.Listener.Addr().String())
	p := weir.NewProducer(weir.ProducerOptions{Path: d.Socket})
	const lines = 10_000
	for n, line := range linesOfADay(lines) {
		d.push(p, n, line, false)
	}
	if err := p.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	d.await("all lines", func(st launch.Status) bool { return st.Shards[0].Drain.Delivered >= lines })
	if late := loki.wantOnce(t, lines); late > 0 {
		t.Errorf("%d lines arrived out of order", late)
	}
}

// Other shards, other files, parking and requeues all make lines reach the sink out of order.
func TestLokiStoresLinesInAnyOrder(t *testing.T) {
	testtier.Extended(t)
	t.Parallel()
	for seed := range uint64(4) {
		loki := startWindowedLoki(t, false)
		s := sinktest.Open(t, httpsink.New, httpsink.Options{
			Preset: httpsink.PresetLoki, URL: loki.URL, TimeField: "{.at}", Labels: map[string]string{"pod": "{.pod}"},
			MaxStreams: int(seed) * 10,
		})
		lines := linesOfADay(600)
		rand.New(rand.NewPCG(seed, 0)).Shuffle(len(lines), func(i, j int) { lines[i], lines[j] = lines[j], lines[i] })
		sinktest.DeliverAll(t, s, sinktest.BatchAt(1, lines[:100]...))
		if late := loki.wantOnce(t, 100); late > 0 {
			t.Errorf("seed %d: %d lines of one batch arrived out of order", seed, late)
		}
		sinktest.DeliverAll(t, s, sinktest.BatchAt(101, lines[100:]...))
		loki.wantOnce(t, len(lines))
	}
}

func TestLokiWithoutLateStreamsOrOrder(t *testing.T) {
	t.Parallel()
	s := sinktest.Open(t, httpsink.New, httpsink.Options{
		Preset: httpsink.PresetLoki, URL: startWindowedLoki(t, false).URL, TimeField: "{.at}", Concurrency: 4,
		Labels: map[string]string{"weir_late": ""},
	})
	lines := linesOfADay(2)
	sinktest.DeliverAll(t, s, sinktest.BatchOf(lines[1]))
	if o := s.Deliver(t.Context(), sinktest.BatchOf(lines[0]))[0]; o.Verdict != sinks.Reject {
		t.Errorf("a late line: %+v", o)
	}
	if sinks.AbilitiesOf(s).Stream != nil {
		t.Error("the sink still asks for order")
	}
}
