//go:build linux

package operations

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
	"github.com/weir-agent/weir/internal/test/testtier"
)

var (
	histories = flag.Int("histories", 0, "how many histories of an operator to try; default 6, or 3 with -short")
	firstSeed = flag.Uint64("seed", 1, "the seed of the first history")
)

func historyCount() uint64 { return uint64(cmp.Or(*histories, testtier.Size(3, 6))) }

// operator changes a site at random, but by the manual.
type operator struct {
	*site
	random  *rand.Rand
	mislaid []string // keys that were removed although they may be needed
}

func pick[T any](r *rand.Rand, all ...T) T { return all[r.IntN(len(all))] }

func (o *operator) anySink() string { return pick(o.random, slices.Sorted(maps.Keys(o.sinks))...) }

func (o *operator) anyRoute() []string {
	return pick(o.random, nil, []string{"socket"}, []string{"socket"}, []string{"http"}, []string{"http"},
		[]string{"file"}, []string{"http", "file"}, []string{"socket", "file"})
}

func (o *operator) sourcesOn() (names []string) {
	for i, on := range []bool{true, o.http, o.file} {
		if on {
			names = append(names, sourceNames[i])
		}
	}
	return slices.Concat(names, o.named, o.followers())
}

// moveFiles gives some files to other sources or to none, which also adds, removes and renames sources.
func (o *operator) moveFiles() {
	if *weirtest.OlderProgram != "" {
		return
	}
	for _, file := range followedFiles {
		switch o.random.IntN(4) {
		case 0:
			delete(o.follower, file)
		case 1, 2:
			o.follower[file] = pick(o.random, fileSources...)
		}
	}
	o.apply()
}

// nameSources replaces the named sources with a few others, in any order.
func (o *operator) nameSources() {
	if *weirtest.OlderProgram == "" {
		o.named = nil
		for _, i := range o.random.Perm(len(namedSources))[:o.random.IntN(3)] {
			o.named = append(o.named, namedSources[i])
		}
		o.apply()
	}
}

// apply stops or kills the daemon and starts it with the changed setup, in which every source has a sink.
func (o *operator) apply() {
	for sink, list := range o.sinks { // a sink cannot list a named source that is off
		o.sinks[sink] = slices.DeleteFunc(slices.Clone(list), func(name string) bool {
			return !slices.Contains(sourceNames, name) && !slices.Contains(o.sourcesOn(), name)
		})
	}
	for _, source := range o.sourcesOn() {
		if slices.ContainsFunc(slices.Collect(maps.Values(o.sinks)), func(list []string) bool {
			return len(list) == 0 || slices.Contains(list, source)
		}) {
			continue
		}
		sink := o.anySink()
		o.sinks[sink] = append(slices.Clone(o.sinks[sink]), source)
	}
	if o.random.IntN(3) == 0 {
		o.Kill()
	} else {
		o.stop()
	}
	o.start()
}

// applyKeys reloads or restarts.
func (o *operator) applyKeys() {
	if *weirtest.OlderProgram == "" && o.random.IntN(2) == 0 {
		o.reload()
	} else {
		o.apply()
	}
}

func (o *operator) removeSink(name string) {
	if delete(o.sinks, name); len(o.sinks) == 0 {
		o.sinks[pick(o.random, "default", "a", "b")] = nil
	}
	o.apply()
}

func (o *operator) returnKeys() {
	if len(o.mislaid) > 0 {
		o.keys, o.mislaid = append(o.keys, o.mislaid...), nil
		o.applyKeys()
	}
}

// actions lists what an operator does, and what happens to a site. Some are there twice, as they are
// more common.
var actions = []struct {
	name string
	do   func(o *operator)
}{
	{"outage", func(o *operator) { o.answer(o.anySink(), http.StatusInternalServerError) }},
	{"outage", func(o *operator) { o.answer(o.anySink(), pick(o.random, 500, 401, 400)) }},
	{"recovery", func(o *operator) { o.answer(o.anySink(), 0) }},
	{"full log", func(o *operator) { o.answer(o.anySink(), http.StatusInternalServerError); o.fill() }},
	{"restart", (*operator).apply},
	{"reload", func(o *operator) { o.drain = fmt.Sprintf(`linger = "%dms"`, o.random.IntN(9)); o.reload() }},
	{"requeue", func(o *operator) { o.try("deadletter requeue --all") }},
	{"add a sink", func(o *operator) { o.sinks[pick(o.random, "a", "b", "c")] = o.anyRoute(); o.apply() }},
	{"remove a sink", func(o *operator) { o.removeSink(o.anySink()) }},
	{"rename a sink", func(o *operator) {
		old := o.anySink()
		route := o.sinks[old]
		delete(o.sinks, old)
		o.sinks[pick(o.random, "a", "b", "c", "d")] = route
		o.apply()
	}},
	{"reroute", func(o *operator) { o.sinks[o.anySink()] = o.anyRoute(); o.apply() }},
	{"swap routes", func(o *operator) {
		a, b := o.anySink(), o.anySink()
		o.sinks[a], o.sinks[b] = o.sinks[b], o.sinks[a]
		o.apply()
	}},
	{"single sink", func(o *operator) { o.sinks = map[string][]string{"default": nil}; o.apply() }},
	{"sources", func(o *operator) { o.http, o.file = o.random.IntN(3) > 0, o.random.IntN(3) > 0; o.apply() }},
	{"named sources", (*operator).nameSources},
	{"named sources", (*operator).nameSources},
	{"move files", (*operator).moveFiles},
	{"move files", (*operator).moveFiles},
	{"move files", (*operator).moveFiles},
	{"shards", func(o *operator) { o.shards = 1 + o.random.IntN(3); o.apply() }},
	{"compression", func(o *operator) { o.compress = !o.compress; o.apply() }},
	{"new key", func(o *operator) {
		o.keys = append([]string{fmt.Sprintf("%064x", o.random.Uint64())}, o.keys...)
		o.applyKeys()
	}},
	{"retire a key", func(o *operator) {
		all := o.keys
		if len(all) < 2 {
			return
		}
		o.keys = all[:len(all)-1]
		o.write()
		if _, unused := o.try("segment verify"); unused {
			o.apply()
		} else {
			o.keys = all
			o.write()
		}
	}},
	{"mislay a key", func(o *operator) {
		if len(o.keys) > 0 {
			i := o.random.IntN(len(o.keys))
			o.mislaid, o.keys = append(o.mislaid, o.keys[i]), slices.Delete(o.keys, i, i+1)
			o.mayReread = true
			o.apply()
		}
	}},
	{"return the keys", (*operator).returnKeys},
	{"discard", func(o *operator) {
		if sink := o.anySink(); *weirtest.OlderProgram == "" && o.random.IntN(2) == 0 {
			o.giveUp(sink)
			o.run("drain discard --yes --sink-name "+sink, " discarded")
		}
	}},
}

// produce pushes a few records through each source that is on, and writes to the further files even if
// no source follows them. Now and then a record is bad.
func (o *operator) produce() {
	all := slices.DeleteFunc(o.sourcesOn(), func(name string) bool { return slices.Contains(fileSources, name) })
	if *weirtest.OlderProgram == "" {
		all = append(all, pick(o.random, followedFiles...))
	}
	for _, source := range all {
		if o.random.IntN(8) == 0 {
			o.push(source, "bad", 1, 0)
		}
		o.push(source, "good", 1+o.random.IntN(20), o.random.IntN(300))
	}
}

// Whatever an operator does by the manual, every acked record reaches the sinks that kept its source,
// and at least one that took it. Neither the status nor weir where calls it delivered before.
func TestOperatorHistories(t *testing.T) {
	testtier.Full(t)
	var mu sync.Mutex
	counts := map[string]int{}
	t.Cleanup(func() { t.Log(counts) })
	for seed := *firstSeed; seed < *firstSeed+historyCount(); seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			o := &operator{
				site:   newSite(t, map[string][]string{"a": {"socket", "file"}, "b": {"http"}}),
				random: rand.New(rand.NewPCG(seed, 39)),
			}
			if o.random.IntN(3) > 0 {
				o.keys = []string{strings.Repeat("5a", 32)}
			}
			if seed%2 == 0 { // so that records are skipped whenever their key is missing
				o.keyWait = "10ms"
			}
			if *weirtest.OlderProgram == "" { // the sources get numbers around the first wide one, or up to the last
				o.age(pick(o.random, 0, 3, 256-3-len(namedSources)-len(fileSources)))
			}
			var steps []string
			defer func() {
				if t.Failed() {
					t.Logf("the history: %q", steps)
				}
			}()
			o.answer(o.anySink(), http.StatusInternalServerError)
			o.start()
			for range 20 {
				o.produce()
				o.look()
				action := pick(o.random, actions...)
				steps = append(steps, action.name)
				action.do(o)
				o.audit()
			}
			o.returnKeys()
			o.file = true // the last lines of any file may be unread
			for _, file := range followedFiles {
				o.follower[file] = cmp.Or(o.follower[file], fileSources[0])
			}
			if *weirtest.OlderProgram != "" {
				clear(o.follower)
			}
			o.apply()
			got := o.repair()
			mu.Lock()
			defer mu.Unlock()
			for _, name := range steps {
				counts[name]++
			}
			counts["histories"]++
			counts["acked records"] += got.Acked
			counts["discarded records"] += got.Kept
		})
	}
}
