//go:build faults && linux

package combined

import (
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
)

func (h *history) pause(d *destination, variant int) {
	h.weir("drain pause --sink-name " + d.name)
	d.paused = true
	h.push(d, variant)
}

// restart may also change how the WAL is written.
func (h *history) restart(_ *destination, variant int) {
	h.stop()
	h.happen("restart")
	switch variant % 5 {
	case 0:
		h.settings["wab.shards"] = strconv.Itoa(1 + variant%3)
		h.shard++
	case 1:
		h.settings["wab.compression"] = []string{`"none"`, `"zstd"`}[variant%2]
	case 2:
		h.settings["site.encrypted"] = "true"
	}
	h.start()
}

// retune changes the size of a sink's batches by a reload.
func (h *history) retune(d *destination, variant int) {
	d.settings["drain.batch_records"] = strconv.Itoa(20 + variant)
	h.prepareReload()
	h.happen("reload")
	h.weir("reload")
}

// wait checks that weir drain wait --strict does not succeed too early.
func (h *history) wait(*destination, int) {
	if status, _ := h.try("drain wait --strict --timeout 100ms"); status == 0 {
		h.wantNothingMissing("weir drain wait --strict has succeeded")
	}
}

func (h *history) seal(*destination, int) {
	if status, output := h.try("segment seal"); status != 0 && !h.mayRefuse() {
		h.fail("exit", "weir segment seal failed:\n%s", output)
	}
}

func (h *history) discard(d *destination, _ int) {
	if h.stateOf(h.status(), d).Balance.Waiting > 0 {
		h.happen("discard")
	}
	d.allowLoss("discarded")
	d.calm = false
	h.weir("drain discard --yes --sink-name " + d.name)
}

// expire lowers drain.max_age until some records have expired, or the sink has done something else with them.
func (h *history) expire(d *destination, _ int) {
	before := h.stateOf(h.status(), d).Balance
	if before.Waiting == 0 || d.paused {
		return
	}
	h.happen("expiry")
	d.allowLoss("expired")
	d.settings["drain.max_age"] = `"1ms"`
	h.reload()
	enough := d.requests + 3
	h.await("records to expire", func() bool {
		now := h.stateOf(h.status(), d).Balance
		return now.Causes.Expired > before.Causes.Expired || now.Waiting == 0 || now.Dead > 0 || d.requests >= enough
	})
	d.settings["drain.max_age"] = `"1h"`
	h.reload()
}

func (h *history) requeue(d *destination, _ int) {
	if h.stateOf(h.status(), d).DeadLetters.Records > 0 {
		h.happen("requeue")
		h.requeueAll(d.name)
	}
}

// requeueAll may fail for a letter that is delivered meanwhile.
func (h *history) requeueAll(sink string) {
	for _, d := range h.model.sinks() {
		d.calm = d.calm && d.name != sink
	}
	h.try("deadletter requeue --all --sink-name " + sink)
}

// drop gives up the bad records of a sink, after it has set aside one that is in the way.
func (h *history) drop(d *destination, _ int) {
	state := h.stateOf(h.status(), d)
	if state.DeadLetters.Final == 0 && inTheWay(state) == "" {
		return
	}
	if r := h.model.ids[inTheWay(state)]; r != nil && r.bad {
		d.claims[r.number].mayBeLost = true
		h.try(fmt.Sprintf("drain set-aside --sink-name %s %s", d.name, r.id)) // it may no longer be in the way
	}
	d.causes["dropped"] = true
	for _, r := range h.model.records {
		if r.bad {
			d.claims[r.number].mayBeLost = true
		}
	}
	h.happen("drop")
	h.weir("deadletter drop --all --yes --sink-name " + d.name)
}

func inTheWay(state *admin.SinkState) string {
	for _, shard := range state.Shards {
		if shard.Drain.InTheWay != "" {
			return shard.Drain.InTheWay
		}
	}
	return ""
}

// erase must keep every undelivered record. If there is none, it must succeed and leave no record's bytes.
func (h *history) erase(*destination, int) {
	h.awaitDue()
	h.happen("erase")
	if !h.isAllIdle(h.status()) || h.hadDiskFault || h.hasMerged {
		h.try("erase --yes --timeout 50ms")
		return
	}
	h.weir("erase --yes --timeout " + patience.String())
	h.must(filepath.WalkDir(h.disk.realDir(), func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return nil // the daemon may have removed it
		}
		if content, _ := os.ReadFile(path); bytes.Contains(content, []byte(`,"key":"`)) {
			h.fail("space", "%s has a record after a successful erasure", path)
		}
		return nil
	}))
}

// replay sends a sink's delivered records again, beside the daemon. They must have their bytes and ids.
func (h *history) replay(d *destination, _ int) {
	if d.fault != healthy || d.rejects || d.slow != nil {
		return
	}
	h.happen("replay")
	h.duringReplay(func() { h.try("replay --since all --ignore-backlog --sink " + d.name) })
	// A replay is not ordered with live records, and may send what the sink skipped before it was added.
	if slices.ContainsFunc(h.model.sinks(), func(d *destination) bool { return !d.exact }) {
		d.allowDisorder()
	}
}

func (h *history) duringReplay(run func()) {
	h.model.replaying = true
	run()
	h.model.replaying = false
}
