//go:build faults && linux

package combined

import (
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-agent/weir/internal/test/memorys3"
)

// A history has one weir, which keeps its disk. The hand-off must therefore change none of the other rules: its copies
// are made and deleted, and cause no duplicate.

// bucketKey has the bucket's URL among the settings of a history.
const bucketKey = "site.bucket"

func (h *history) startBucket() {
	h.bucket = memorys3.Start(memorys3.Options{})
	h.settings[bucketKey] = h.bucket.URL + "/" + memorys3.Bucket + "/site"
}

func (h *history) handsOff() bool {
	return h.settings["site.handoff"] != ""
}

// deleteDisownedBacklogs does what docs/operations/ephemeral-disks.md, "A disk that survives", asks of an operator before a
// start on a directory that no longer accounts for its backlog.
func (h *history) deleteDisownedBacklogs() {
	if slices.Contains(oneOf("remove-sink", "reroute", "restore", "merge", "rescue"), h.kind.name) {
		h.bucket.Clear()
	}
}

// wantMissingInBucket wants the objects of each sink to have at least as many records as its destination lacks.
func (h *history) wantMissingInBucket(because string) {
	const countField = 5 // of an object's name
	for _, d := range h.model.sinks() {
		copies := 0
		for _, name := range h.bucket.Names() {
			if strings.HasPrefix(name, "site/"+d.name+"-httpx") && !strings.HasSuffix(name, ".lease") {
				n, _ := strconv.Atoi(strings.Split(path.Base(name), "-")[countField])
				copies += n
			}
		}
		if missing := h.model.missing(d); len(missing) > copies {
			h.fail("loss", "%s, but %s lacks %d acked records, and the bucket has %d", because, d.name, len(missing), copies)
		}
	}
}

func (h *history) wantEmptyBucket(because string) {
	if names := h.bucket.Names(); h.handsOff() && len(names) > 0 {
		h.fail("space", "%s, but the bucket still has %q", because, names)
	}
}
