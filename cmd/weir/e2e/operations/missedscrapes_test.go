package operations

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
)

const (
	scrapeInterval = 30 * time.Second
	// lastScrape leaves room for the longest "for" period, and for several restarts after it.
	lastScrape = 110
	// firstFault is the scrape at which a fault begins.
	firstFault = 10
)

// A symptom is a series with its value while all is well, and during a fault.
type symptom struct {
	name, labels     string
	healthy, failing float64
	isCounter        bool // the values are added at each scrape
	isRedetected     bool // it looks healthy at the first scrape after a start
}

// symptomsOf returns a fault for each alert that does not read a condition.
func symptomsOf(alert string) []symptom {
	gauge := func(name string, healthy, failing float64) symptom {
		return symptom{name: name, healthy: healthy, failing: failing}
	}
	counter := func(name, labels string, healthy, failing float64) symptom {
		return symptom{name: name, labels: labels, healthy: healthy, failing: failing, isCounter: true}
	}
	return map[string][]symptom{
		"WeirDeduplicationWindowShort": {counter("weir_displaced_writers_total", "", 0, 100)},
		"WeirDiskFails":                {counter("weir_failures_total", `step="sync"`, 0, 1)},
		"WeirReceiverUnusable": {
			{name: "weir_receiver_state", labels: `receiver="a",state="reachable"`, healthy: 1, failing: 0},
			{name: "weir_receiver_state", labels: `receiver="b",state="reachable"`, healthy: 1, failing: 1},
		},
		"WeirRetentionShort": {
			gauge("weir_retention_seconds", 3600, 3600), gauge("weir_retention_reach_seconds", 3600, 60),
			gauge("weir_retention_gaps", 0, 1),
		},
		"WeirSlowDisk": {
			counter("weir_fsync_seconds_bucket", `le="0.01"`, 100, 0),
			counter("weir_fsync_seconds_bucket", `le="2"`, 100, 100),
			counter("weir_fsync_seconds_bucket", `le="+Inf"`, 100, 100),
		},
		"WeidaStoreFailing":         {{name: "weida_queue_store_failing", failing: 1, isRedetected: true}},
		"WeidaMessagesLost":         {gauge("weida_queue_unacknowledged_lost_messages", 0, 9)},
		"WeidaConnectorDegraded":    {gauge("weida_connector_ready", 1, 0)},
		"WeidaClusterNoQuorum":      {gauge("weida_cluster_has_quorum", 1, 0)},
		"WeidaQueueNoQuorum":        {gauge("weida_queue_has_quorum", 1, 0)},
		"WeidaQueueUnderReplicated": {gauge("weida_queue_replicas", 3, 3), gauge("weida_queue_current_replicas", 3, 2)},
		"WeidaNodeUnreachable":      {gauge("weida_node_up", 1, 0)},
		"WeidaDeliveryStalled":      {{name: "weida_queue_delivery_stalled", failing: 1, isRedetected: true}},
		"WeidaMessagesOld": {
			gauge("weida_queue_oldest_message_age_seconds", 0, 3600), gauge("weida_queue_consumers", 1, 1),
		},
		"WeidaNodeOvercommitted": {
			gauge("weida_node_max_store_bytes", 10, 10), gauge("weida_node_reserved_bytes", 9, 11),
		},
	}[alert]
}

// A scrapeHistory says what happens at each scrape of one daemon. A nil function means never.
type scrapeHistory struct {
	isMissed, hasRestarted, hasFault func(scrape int) bool
}

func every(period int, offsets ...int) func(int) bool {
	return func(scrape int) bool {
		return scrape > firstFault && slices.Contains(offsets, scrape%period)
	}
}

func between(first, last int) func(int) bool {
	return func(scrape int) bool { return first <= scrape && scrape <= last }
}

func happens(event func(int) bool, scrape int) bool { return event != nil && event(scrape) }

// alertTest is a test for promtool. Each daemon in it has its own value of the label case.
type alertTest struct {
	program string
	series  []map[string]string
	checks  []map[string]any
}

func (a *alertTest) addDaemon(name string, h scrapeHistory, symptoms ...symptom) {
	add := func(metric, labels string, value func(scrape int) any) {
		var values []string
		for scrape := range lastScrape + 1 {
			if metric != "up" && happens(h.isMissed, scrape) {
				values = append(values, "stale")
			} else {
				values = append(values, fmt.Sprint(value(scrape)))
			}
		}
		series := fmt.Sprintf("%s{job=%q,instance=%q,case=%[3]q,%s}", metric, a.program, name, labels)
		a.series = append(a.series, map[string]string{"series": series, "values": strings.Join(values, " ")})
	}
	add("up", "", func(scrape int) any {
		if happens(h.isMissed, scrape) {
			return 0
		}
		return 1
	})
	started := -86400
	add(a.program+"_start_time_seconds", "", func(scrape int) any {
		if happens(h.hasRestarted, scrape) {
			started = scrape*int(scrapeInterval.Seconds()) - 5
		}
		return started
	})
	for _, s := range symptoms {
		total := 0.0
		add(s.name, s.labels, func(scrape int) any {
			value := s.healthy
			isOverlooked := s.isRedetected && happens(h.hasRestarted, scrape)
			if happens(h.hasFault, scrape) && !isOverlooked {
				value = s.failing
			}
			if happens(h.hasRestarted, scrape) || !s.isCounter {
				total = 0
			}
			total += value
			return total
		})
	}
}

// wantFiring checks that the alert fires at each of the last 20 evaluations.
func (a *alertTest) wantFiring(name, alert string) {
	// An alert that aggregates keeps only one of the two labels.
	firing := fmt.Sprintf(`ALERTS{alertstate="firing",alertname=%q,instance=~"%s|",case=~"%[2]s|"}`, alert, name)
	a.wantEmpty("absent(count_over_time(" + firing + "[9m59s]) == 20)")
}

// wantQuiet checks that no alert has fired in that period.
func (a *alertTest) wantQuiet(name, period string) {
	a.wantEmpty(fmt.Sprintf(`count_over_time(ALERTS{alertstate="firing",case=%q}[%s])`, name, period))
}

func (a *alertTest) wantEmpty(expr string) {
	end := (lastScrape * scrapeInterval).String()
	a.checks = append(a.checks, map[string]any{"expr": expr, "eval_time": end, "exp_samples": []any{}})
}

// addFault checks an alert whose "for" period is wait.
func (a *alertTest) addFault(alert string, wait time.Duration, symptoms ...symptom) {
	lasting := between(firstFault, lastScrape)
	for kind, h := range map[string]scrapeHistory{
		"missed_scrapes": {hasFault: lasting, isMissed: every(5, 2, 3, 4)},
		"quick_restarts": {hasFault: lasting, hasRestarted: every(2, 0)},
		"slow_restarts":  {hasFault: lasting, isMissed: every(6, 4, 5), hasRestarted: every(6, 0)},
	} {
		a.addDaemon(alert+"_"+kind, h, symptoms...)
		a.wantFiring(alert+"_"+kind, alert)
	}
	isLoss, remembers := wait == 0, symptoms[0].isCounter
	if isLoss || remembers {
		return
	}
	// The restart cures the fault, or comes soon after its end.
	for kind, gap := range map[string]int{"cured": 1, "ended": 3} {
		missed := firstFault + gap
		a.addDaemon(alert+"_"+kind, scrapeHistory{
			hasFault: between(firstFault, firstFault),
			isMissed: between(missed, missed), hasRestarted: between(missed+1, missed+1),
		}, symptoms...)
		a.wantQuiet(alert+"_"+kind, "1h")
	}
}

// addAvailability checks the two alerts about the process itself.
func (a *alertTest) addAvailability(down, restarts string) {
	a.addDaemon("down", scrapeHistory{isMissed: between(firstFault, lastScrape)})
	a.wantFiring("down", down)
	for name, h := range map[string]scrapeHistory{
		"loop_between_scrapes": {hasRestarted: every(1, 0)},
		"loop_seldom_seen":     {isMissed: every(4, 1, 2, 3), hasRestarted: every(4, 0)},
		"loop_of_ten_minutes":  {isMissed: every(20, 19), hasRestarted: every(20, 0)},
	} {
		a.addDaemon(name, h)
		a.wantFiring(name, restarts)
	}
}

// TestRestartsAndMissedScrapesHideNoAlert takes the alerts from the rule files, so it covers each new one.
func TestRestartsAndMissedScrapesHideNoAlert(t *testing.T) {
	promtool := weirtest.Tool(t, "promtool", "prometheus")
	for program, prefix := range map[string]string{"weir": "Weir", "weida": "Weida"} {
		t.Run(program, func(t *testing.T) {
			path, err := filepath.Abs("../../../../deploy/prometheus/" + program + ".rules.yml")
			if err != nil {
				t.Fatal(err)
			}
			test := &alertTest{program: program}
			test.addAvailability(prefix+"Down", prefix+"Restarts")
			var all []symptom
			for _, rule := range alertsIn(t, path) {
				if rule.Alert == prefix+"Down" || rule.Alert == prefix+"Restarts" {
					continue
				}
				symptoms := rule.symptoms()
				if len(symptoms) == 0 {
					t.Fatalf("add a fault for %s to symptomsOf", rule.Alert)
				}
				test.addFault(rule.Alert, rule.For, symptoms...)
				all = append(all, symptoms...)
			}
			test.addDaemon("planned", scrapeHistory{isMissed: between(20, 22), hasRestarted: between(23, 23)}, all...)
			test.wantQuiet("planned", "1h")
			test.addDaemon("recovered", scrapeHistory{
				hasFault: between(firstFault, 20), isMissed: every(5, 3, 4),
			}, slices.DeleteFunc(all, func(s symptom) bool { return s.isCounter })...)
			test.wantQuiet("recovered", "35m")
			test.run(t, promtool, path)
		})
	}
}

func (a *alertTest) run(t *testing.T, promtool, rules string) {
	text, err := json.Marshal(map[string]any{
		"rule_files": []string{rules}, "evaluation_interval": scrapeInterval.String(),
		"tests": []any{map[string]any{
			"interval": scrapeInterval.String(), "input_series": a.series, "promql_expr_test": a.checks,
		}},
	})
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(t.TempDir(), "test.yml")
	weirtest.WriteFile(t, file, string(text))
	if out, err := exec.Command(promtool, "test", "rules", file).CombinedOutput(); err != nil {
		t.Errorf("promtool: %v\n%s", err, out)
	}
}

type alertRule struct {
	Alert, Expr string
	For         time.Duration
}

func alertsIn(t *testing.T, path string) (alerts []alertRule) {
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	var file struct{ Groups []struct{ Rules []alertRule } }
	if err := yaml.Unmarshal(text, &file); err != nil {
		t.Fatal(err)
	}
	for _, group := range file.Groups {
		alerts = append(alerts, slices.DeleteFunc(group.Rules, func(r alertRule) bool { return r.Alert == "" })...)
	}
	return alerts
}

// symptoms returns the first condition that r reads, or else its entry in symptomsOf.
func (r alertRule) symptoms() []symptom {
	condition := regexp.MustCompile(`condition=~?"(\w+)`).FindStringSubmatch(r.Expr)
	if condition == nil {
		return symptomsOf(r.Alert)
	}
	labels := fmt.Sprintf("condition=%q,sink=%q", condition[1], r.Alert)
	return []symptom{{name: "weir_condition", labels: labels, failing: 2, isRedetected: true}}
}
