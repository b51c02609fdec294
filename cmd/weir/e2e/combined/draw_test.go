//go:build faults && linux

package combined

import (
	"fmt"
	"math/rand/v2"
	"slices"
)

// An option is a setting that a seed may turn on.
type option struct {
	key     string
	percent int      // of the seeds
	values  []string // equally likely
}

func oneOf(values ...string) []string { return values }

var daemonOptions = []option{
	{"site.sinks", 45, oneOf("2", "2", "3")},
	{"site.routed", 35, oneOf("true")},
	{"site.http", 35, oneOf("true")},
	{"site.file", 30, oneOf("true")},
	{"site.hub", 25, oneOf("true", "forgetful")},
	{"site.encrypted", 25, oneOf("true")},
	{"site.threads", 25, oneOf("true")},
	{"deliver_before_exit", 10, oneOf(`"100ms"`)},
	{"fail_if_undelivered", 20, oneOf("true")},
	{"hostname", 10, oneOf(`"shop-1"`)},
	{"socket.pipeline_records", 15, oneOf("256")},
	{"socket.pipeline_bytes", 15, oneOf(`"64KiB"`)},
	{"wab.shards", 25, oneOf("2", "3")},
	{"wab.group_records", 15, oneOf("64")},
	{"wab.group_bytes", 15, oneOf(`"64KiB"`)},
	{"wab.max_bytes", 25, oneOf(`"2MiB"`)},
	{"wab.min_free_bytes", 30, oneOf(`"0B"`)},
	{"wab.retention", 30, oneOf(`"1h"`)},
	{"wab.compression", 40, oneOf(`"zstd"`)},
	{"wab.attest", 20, oneOf("true")},
	{"drain.deadletter_max_bytes", 15, oneOf(`"1MiB"`, `"16MiB"`)},
	{"runtime.gogc", 10, oneOf("400")},
	{"runtime.memory_limit", 10, oneOf(`"256MiB"`)},
}

// handoffOptions are drawn last, so that a seed has the same steps with and without them.
var handoffOptions = []option{{"site.handoff", 30, oneOf("true")}}

// The limits on rates and the age are never reached, so they must neither lose nor stop anything.
var sinkOptions = []option{
	{"http.format", 24, oneOf(`"ndjson"`, `"ndjson"`, `"ndjson"`, `"raw"`)},
	{"http.compression", 5, oneOf(`"gzip"`)},
	{"http.concurrency", 10, oneOf("4")},
	{"drain.batch_records", 100, oneOf("20", "50", "100")},
	{"drain.batch_bytes", 15, oneOf(`"32KiB"`)},
	{"drain.linger", 30, oneOf(`"0s"`, `"20ms"`)},
	{"drain.max_in_flight", 15, oneOf("1", "4")},
	{"drain.min_concurrency", 15, oneOf("2", "16")},
	{"drain.max_age", 15, oneOf(`"1h"`)},
	{"drain.rate_limit", 10, oneOf("20000")},
	{"drain.request_rate_limit", 10, oneOf("5000")},
	{"drain.byte_rate_limit", 10, oneOf(`"16MiB"`)},
}

// orders lists the ways to order a sink. weir refuses other combinations of these settings.
var orders = []map[string]string{
	{},
	{"drain.fresh_first": "true"},
	{"drain.fresh_first": "true"},
	{"drain.never_overtake": "true"},
	{"drain.order_key": orderKey, "drain.try_on_arrival": "true"},
	{"drain.order_key": orderKey},
	{"drain.order_key": orderKey, "drain.retry_after_scope": `"key"`},
	{"drain.order_key": orderKey, "drain.never_overtake": "true"},
	{"drain.order_key": orderKey, "drain.never_overtake": "true", "drain.retry_after_scope": `"key"`},
}

const (
	orderKey = `"{.key}"`
	// destinations is how many sinks a history can have, of which mostSinks are configured at a time.
	destinations = 4
	mostSinks    = 3
	stepsInAPlan = 14
	variants     = 60 // divisible by the number of alternatives of every step
)

func pick[T any](random *rand.Rand, all []T) T { return all[random.IntN(len(all))] }

// draw returns the plan of a seed.
func draw(seed uint64) plan {
	random := rand.New(rand.NewPCG(seed, 120))
	p := plan{settings: map[string]string{}}
	p.drawOptions(random, "", daemonOptions)
	for slot := range destinations {
		p.drawSink(random, fmt.Sprintf("sink%d.", slot))
	}
	p.drawSteps(random)
	p.drawLoss(random)
	p.drawEnd(random)
	p.enableSteps()
	p.drawOptions(random, "", handoffOptions)
	p.drawContent(random)
	return p
}

// drawContent may give the sinks rules and ids of their own. A plan that changes rules always has them.
func (p *plan) drawContent(random *rand.Rand) {
	hasRules := p.has("change-rules") || random.IntN(4) == 0
	for slot := range destinations {
		prefix := fmt.Sprintf("sink%d.", slot)
		if hasRules {
			p.settings[prefix+"rules"] = fmt.Sprint(random.IntN(len(selections)))
		}
		if random.IntN(6) == 0 && p.settings[prefix+"http.format"] != `"ndjson"` {
			p.settings[prefix+"id_from"] = `"{.n}"`
		}
	}
}

// drawLoss ends a plan with several sinks in a loss at one sink, and any other step, while a second sink has a backlog.
// A loss leaves its own sink no record for a later step to meet, so these pairs would otherwise be rare.
func (p *plan) drawLoss(random *rand.Rand) {
	if sinks := p.settings["site.sinks"]; sinks == "" || sinks == "1" {
		return
	}
	others := slices.DeleteFunc(stepKinds(), func(k stepKind) bool { return k.makesBacklog })
	add := func(kind string, sink int) {
		p.steps = append(p.steps, step{kind: kind, sink: sink, variant: random.IntN(variants)})
	}
	add(pick(random, oneOf("pause", "outage")), 0)
	add("outage", 1)
	add(pick(random, oneOf("expire", "discard")), 1)
	add(pick(random, others).name, 1)
}

// drawEnd may end a plan in a rescue or a merge. Each delivers every record, so it meets only the steps before it.
func (p *plan) drawEnd(random *rand.Rand) {
	if random.IntN(2) == 0 {
		kind := pick(random, oneOf("rescue", "rescue", "merge"))
		p.steps = append(p.steps, step{kind: kind, variant: random.IntN(variants)})
	}
}

// enableSteps adds the settings without which some of the steps would do nothing.
func (p *plan) enableSteps() {
	if (p.has("remove-sink") || p.has("reroute")) && p.settings["site.sinks"] == "" {
		p.settings["site.sinks"] = "2"
	}
	if p.has("reroute") && len(settings(p.settings).sources()) == 1 {
		p.settings["site.http"] = "true"
	}
	if p.has("rotate-key") {
		p.settings["site.encrypted"] = "true"
	}
}

func (p *plan) drawOptions(random *rand.Rand, prefix string, options []option) {
	for _, o := range options {
		if random.IntN(100) < o.percent {
			p.settings[prefix+o.key] = pick(random, o.values)
		}
	}
}

func (p *plan) drawSink(random *rand.Rand, prefix string) {
	p.drawOptions(random, prefix, sinkOptions)
	for key, value := range pick(random, orders) {
		p.settings[prefix+key] = value
	}
	if p.settings[prefix+"drain.never_overtake"] != "" { // it implies one request at a time
		delete(p.settings, prefix+"drain.max_in_flight")
		delete(p.settings, prefix+"http.concurrency")
	}
	if random.IntN(4) == 0 {
		p.settings[prefix+"max_backlog_bytes"] = fmt.Sprintf(`"%dB"`, backlogLimit)
		p.settings[prefix+"when_full"] = pick(random, oneOf(`"refuse"`, `"skip_oldest"`, `"skip_oldest"`))
	}
	if random.IntN(4) == 0 {
		p.settings[prefix+"destination"] = fmt.Sprintf(`"the place of %s"`, prefix)
	}
}

// drawSteps leaves out a random part of the table, so that the other kinds meet more often. An operation is of
// interest only while records wait, so the plan begins with a step that makes a backlog, and has more of them later.
func (p *plan) drawSteps(random *rand.Rand) {
	var backlogs, enabled []string
	for _, k := range stepKinds() {
		isEnabled := random.IntN(2) == 0
		for range k.weight {
			if k.makesBacklog {
				backlogs = append(backlogs, k.name)
			} else if isEnabled {
				enabled = append(enabled, k.name)
			}
		}
	}
	// Most steps concern one sink, as most of an incident does.
	focus := random.IntN(mostSinks)
	for i := range stepsInAPlan {
		s := step{sink: focus, variant: random.IntN(variants)}
		if random.IntN(3) == 0 {
			s.sink = random.IntN(mostSinks)
		}
		if i == 0 || len(enabled) == 0 || random.IntN(4) == 0 {
			s.kind = pick(random, backlogs)
		} else {
			s.kind = pick(random, enabled)
		}
		p.steps = append(p.steps, s)
	}
}
