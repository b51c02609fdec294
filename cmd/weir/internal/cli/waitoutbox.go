package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/cmd/weir/internal/completion"
	"github.com/weir-agent/weir/internal/base/units"
	"github.com/weir-agent/weir/sources/outboxsource"
)

// outboxPollInterval is longer than pollInterval, because each request queries the application's database.
const outboxPollInterval = 250 * time.Millisecond

// outboxWait follows the rows that were committed before weir drain wait began. The zero value has not asked yet.
type outboxWait struct {
	rests   map[string]outboxsource.Rest // by source
	askedAt time.Time
}

// update asks the daemon again, unless it has just done so, or no row is left.
func (w *outboxWait) update(ctx context.Context, c *adminClient, st *admin.Status) error {
	if !slices.ContainsFunc(st.Sources, func(s admin.SourceState) bool { return s.Outbox != nil }) {
		return nil
	}
	var left completion.Rest
	w.addTo(&left)
	isDone := !w.askedAt.IsZero() && left.Strict() == completion.Complete
	if isDone || time.Since(w.askedAt) < outboxPollInterval {
		return nil
	}
	marks := map[string]*string{}
	for name, rest := range w.rests {
		marks[name] = rest.Mark
	}
	request, _ := json.Marshal(marks) // cannot fail
	response, err := c.request(ctx, http.MethodPost, "/api/v1/outbox/rest", bytes.NewReader(request))
	w.askedAt = time.Now()
	if err != nil {
		return err
	}
	return json.Unmarshal(response, &w.rests)
}

func (w *outboxWait) addTo(r *completion.Rest) {
	for _, rest := range w.rests {
		r.AddOutbox(rest)
	}
}

// describe says which rows the wait is for, or returns "" if there are none.
func (w *outboxWait) describe() string {
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(w.rests)) {
		rest := w.rests[name]
		text := fmt.Sprintf("at least %s of source %s", units.Count(rest.Waiting, "row"), name)
		switch {
		case rest.Problem != "":
			parts = append(parts, fmt.Sprintf("the rows of source %s (%s)", name, rest.Problem))
		case rest.Waiting > 0 && rest.IsStandby:
			parts = append(parts, text+" (only the weir that relays can tell dead letters among them)")
		case rest.Waiting > 0:
			parts = append(parts, text)
		}
	}
	return strings.Join(parts, " and ")
}
