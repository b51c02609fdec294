//go:build servers && long && linux && !nos3

package outbox

import (
	"flag"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	weir "github.com/weir-agent/weir/clients/go"
	"github.com/weir-agent/weir/internal/test/memorys3"
	"github.com/weir-agent/weir/internal/test/outboxrig"
	"github.com/weir-agent/weir/internal/test/s3test"
	"github.com/weir-agent/weir/internal/test/seedtest"
)

var soakTime = flag.Duration("soak", time.Minute, "how long TestSoak runs")

const (
	replacedPods = 5
	samples      = 30
	pushPause    = 400 * time.Millisecond
	// lossWindow is two of the hand-off's default intervals, and a second for an upload.
	lossWindow = 5 * time.Second
	// A pod's pushes share one order key. It is firstPushKey or more, and the aggregates of the rows are less.
	firstPushKey = 1000
)

// soak is a fleet that relays an outbox, takes pushes, and hands them off.
type soak struct {
	*site
	bucket *s3test.Server
	sinks  []soakSink
	// running begins with a pod that is never replaced, so that a leak has time to show.
	running []*pod
	all     []*pod
	kills   int
}

// A soakSink selects events by the end of their names.
type soakSink struct {
	name, rule string
	wants      func(event string) bool
	endpoint   *outboxrig.Endpoint
	// delay is how much later its outages are, in percent of the run. They overlap those of the other sink.
	delay int
}

func newSoakSinks(s *site) []soakSink {
	second := outboxrig.NewEndpoint()
	s.Cleanup(second.Close)
	return []soakSink{
		{"most", "except = ['{.e}=*3']", func(event string) bool { return !strings.HasSuffix(event, "3") }, s.endpoint, 0},
		{"few", "only = ['{.e}=*7']", func(event string) bool { return strings.HasSuffix(event, "7") }, second, 6},
	}
}

type pod struct {
	relay
	client   *weir.Client
	key      int
	acks     []ack
	killedAt time.Time // zero unless it got SIGKILL
}

type ack struct {
	event, id string
	at        time.Time
}

// TestSoak replaces pods at random, and deletes their directories, while each sink has two outages.
func TestSoak(t *testing.T) {
	s := &soak{site: newSite(t, startCluster(t), ""), bucket: s3test.Start(t)}
	s.sinks = newSoakSinks(s.site)
	s.bucket.MakeBucket("backlogs")
	for range 1 + replacedPods {
		s.running = append(s.running, s.startPod())
	}
	writers := s.app.WriteWithPauses(t.Context(), 1400*time.Millisecond)
	random := seedtest.Rand(t)
	began := time.Now()
	nextReplacement := began
	nextSample := began
	for time.Since(began) < *soakTime {
		var statuses []int
		for _, sink := range s.sinks {
			status := statusAt(int(100*time.Since(began) / *soakTime) - sink.delay)
			sink.endpoint.AnswerAll(status)
			statuses = append(statuses, status)
		}
		for _, p := range s.running {
			p.push()
		}
		if time.Now().After(nextReplacement) {
			isGraceful := random.IntN(2) == 0
			s.replace(1+random.IntN(replacedPods), isGraceful)
			longestPause := min(time.Minute, *soakTime/15) // A short run also replaces pods during each outage.
			nextReplacement = time.Now().Add(time.Duration(random.Int64N(int64(longestPause))))
		}
		if time.Now().After(nextSample) {
			t.Logf("%6.0f s, statuses %d: %s", time.Since(began).Seconds(), statuses, s.sample())
			nextSample = nextSample.Add(*soakTime / samples)
		}
		time.Sleep(pushPause)
	}
	writers.Stop()
	for _, sink := range s.sinks {
		sink.endpoint.AnswerAll(http.StatusOK)
	}
	for _, p := range s.running {
		p.run("drain", "wait", "--strict", "--timeout", "5m")
	}
	s.awaitRows(0)
	s.until("an empty bucket", func() bool { return s.countObjects() == 0 })
	t.Logf("at the end: %s", s.sample())
	t.Logf("%d pods were replaced, %d of them by SIGKILL", len(s.all)-len(s.running), s.kills)
	for _, sink := range s.sinks {
		s.checkLedger(sink)
	}
}

// statusAt returns an endpoint's answer. It has one outage that asks for fewer requests, and one of plain errors.
func statusAt(percent int) int {
	switch {
	case percent >= 20 && percent < 30:
		return http.StatusServiceUnavailable
	case percent >= 60 && percent < 72:
		return http.StatusInternalServerError
	}
	return http.StatusOK
}

func (s *soak) startPod() *pod {
	var sinks strings.Builder
	for _, sink := range s.sinks {
		fmt.Fprintf(&sinks, "[[sink]]\nname = %q\n%s\ntype = 'http'\n[sink.http]\nurl = %q\n", sink.name, sink.rule,
			sink.endpoint.URL)
	}
	r := s.start(settings{
		Sinks:  sinks.String(),
		Source: "done = 'delete'",
		Drain:  "order_key = '{.a}'",
		Env: append(memorys3.Environment(), "WEIR_HANDOFF_URL="+s.bucket.URL()+"/backlogs/soak?region="+s3test.Region,
			"AWS_ACCESS_KEY_ID="+s3test.AccessKey, "AWS_SECRET_ACCESS_KEY="+s3test.SecretKey),
	})
	p := &pod{relay: r, client: weir.New(weir.Options{Path: r.Socket()}), key: firstPushKey + len(s.all)}
	s.Cleanup(func() { p.client.Close() })
	s.all = append(s.all, p)
	return p
}

func (p *pod) push() {
	event := fmt.Sprintf("p%d-%d", p.key, len(p.acks))
	payload := fmt.Appendf(nil, `{"e": %q, "a": %d, "v": %d}`, event, p.key, len(p.acks))
	at, err := p.client.PushTracked(p.site.Context(), weir.Durable, payload)
	p.site.must(err)
	p.acks = append(p.acks, ack{event: event, id: at.ID.String(), at: time.Now()})
}

// replace ends a running pod with SIGTERM or SIGKILL, and starts another on an empty disk.
func (s *soak) replace(i int, isGraceful bool) {
	p := s.running[i]
	if isGraceful {
		s.must(p.Stop())
	} else {
		s.kills++
		p.killedAt = time.Now()
		s.must(p.Kill())
	}
	s.must(os.RemoveAll(p.Data))
	s.running[i] = s.startPod()
}

// sample describes all that must not grow.
func (s *soak) sample() string {
	oldestMiB, oldestFiles := s.running[0].usage()
	var mostMiB, mostFiles int
	for _, p := range s.running[1:] {
		mib, files := p.usage()
		mostMiB = max(mostMiB, mib)
		mostFiles = max(mostFiles, files)
	}
	rows := s.sql("SELECT count(*) FROM outbox")[0]
	deadRows := s.sql("SELECT n_dead_tup FROM pg_stat_user_tables WHERE relname = 'outbox'")[0]
	return fmt.Sprintf("the oldest weir has %d MiB and %d descriptors, the others up to %d and %d; %s rows, %s dead "+
		"rows, %d objects", oldestMiB, oldestFiles, mostMiB, mostFiles, rows, deadRows, s.countObjects())
}

// usage returns the resident memory, and the number of open descriptors.
func (p *pod) usage() (mib, files int) {
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/statm", p.PID()))
	p.site.must(err)
	var pages, residentPages int
	_, err = fmt.Sscan(string(text), &pages, &residentPages)
	p.site.must(err)
	open, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", p.PID()))
	p.site.must(err)
	return residentPages * os.Getpagesize() >> 20, len(open)
}

// countObjects counts the server's files, which may vanish meanwhile.
func (s *soak) countObjects() (n int) {
	prefix := filepath.Join(s.bucket.Dir, "backlogs", "soak")
	s.must(filepath.WalkDir(prefix, func(_ string, e fs.DirEntry, err error) error {
		if os.IsNotExist(err) {
			return nil
		}
		if err == nil && !e.IsDir() {
			n++
		}
		return err
	}))
	return n
}

func (s *soak) checkLedger(sink soakSink) {
	var rows, pushes []request
	arrivedAs := map[string]string{}
	for _, r := range sink.endpoint.Accepted() {
		if r.Aggregate < firstPushKey {
			rows = append(rows, r)
		} else {
			pushes = append(pushes, r)
			arrivedAs[r.Event] = strings.Trim(r.ID, `"`)
		}
	}
	var owed []string
	var excused, changedIDs int
	var oldestExcused time.Duration
	for _, p := range s.all {
		for _, a := range p.acks {
			if !sink.wants(a.event) {
				continue
			}
			id, hasArrived := arrivedAs[a.event]
			age := p.killedAt.Sub(a.at)
			mayBeLost := !p.killedAt.IsZero() && age <= lossWindow
			if !hasArrived && mayBeLost {
				excused++
				oldestExcused = max(oldestExcused, age)
				continue
			}
			owed = append(owed, a.event)
			if hasArrived && id != a.id {
				changedIDs++
			}
		}
	}
	wantedRows := slices.DeleteFunc(s.sql("SELECT e FROM truth"), func(event string) bool { return !sink.wants(event) })
	ofRows := outboxrig.Compare(wantedRows, rows)
	ofPushes := outboxrig.Compare(owed, pushes)
	s.Logf("%s, rows: %v", sink.name, ofRows)
	s.Logf("%s, pushes: %v, %d under another id than their ack's", sink.name, ofPushes, changedIDs)
	s.Logf("%s: %d further pushes were lost, at most %v before a SIGKILL", sink.name, excused,
		oldestExcused.Round(time.Millisecond))
	if !ofRows.Holds() || !ofPushes.Holds() || changedIDs > 0 {
		s.Errorf("the ledger of %s does not balance", sink.name)
	}
}
