package condition

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/sources/outboxsource"
)

// wantJudgement checks all conditions, and a part of their texts or of the answers.
func (s *scene) wantJudgement(t *testing.T, want, says string) {
	t.Helper()
	Judge(&s.Status, s.facts)
	var got []string
	for _, found := range s.Conditions {
		got = append(got, found.Name+" "+found.Level)
	}
	text := fmt.Sprint(s.Answers, s.Conditions)
	if strings.Join(got, ", ") != want || !strings.Contains(text, says) {
		t.Errorf("got %q with %s, want %q with %q", got, text, want, says)
	}
	if !s.Ready {
		t.Errorf("weir is not ready, although it accepts records: %q", s.NotReady)
	}
}

func TestAWithdrawnCopyIsNoLoss(t *testing.T) {
	s := newScene()
	s.sink.Balance = admin.Balance{Stored: 3, Delivered: 2, Withdrawn: 1}
	s.wantJudgement(t, "", "Everything has been delivered.")
}

func TestConditionsOfAnOutbox(t *testing.T) {
	const relaying = outboxsource.RoleRelaying
	for name, c := range map[string]struct {
		outbox     outboxsource.Status
		linger     time.Duration
		want, says string
	}{
		"an empty table": {outbox: outboxsource.Status{Role: relaying}, says: "Everything has been delivered."},
		"unread rows":    {outbox: outboxsource.Status{Role: relaying, EstimatedRows: 5}, says: "Records are being delivered."},
		"a standby":      {outbox: outboxsource.Status{Role: outboxsource.RoleStandby, Holder: "a"}, says: "The backlog is empty."},
		"a missing right": {
			outbox: outboxsource.Status{Role: outboxsource.RoleFailing, Problem: "denied\x1b[2J: GRANT DELETE ON outbox TO weir;"},
			want:   "outbox_failing bad", says: `denied\x1b[2J: GRANT DELETE ON outbox TO weir;`,
		},
		"max_rows": {
			outbox: outboxsource.Status{Role: relaying, Limit: "max_rows", MaxRows: 9, StuckKey: "a\nb", StuckSink: "default"},
			want:   "outbox_full bad", says: `Order key "a\nb"`,
		},
		"the limit of bytes": {
			outbox: outboxsource.Status{Role: relaying, Limit: "256 MiB"}, want: "outbox_full bad", says: "limit of 256 MiB",
		},
		"a young row":        {outbox: outboxsource.Status{Role: relaying, OldestRowSeconds: 59}},
		"an old row":         {outbox: outboxsource.Status{Role: relaying, OldestRowSeconds: 60}, want: "outbox_behind warn"},
		"a row that lingers": {outbox: outboxsource.Status{Role: relaying, OldestRowSeconds: 200}, linger: 5 * time.Minute},
		"a quick poll":       {outbox: outboxsource.Status{Role: relaying, PollSeconds: 0.05}},
		"a slow poll":        {outbox: outboxsource.Status{Role: relaying, PollSeconds: 0.06}, want: "outbox_slow warn"},
		"no index": {
			outbox: outboxsource.Status{Role: relaying, PollSeconds: 0.1, MissingIndex: "CREATE INDEX ON outbox (id);"},
			want:   "outbox_unindexed warn", says: "CREATE INDEX ON outbox (id);",
		},
		"unseen rows": {outbox: outboxsource.Status{Role: relaying, UnseenRows: 3}, want: "outbox_rows_unseen warn"},
	} {
		t.Run(name, func(t *testing.T) {
			s := newScene()
			s.Sources = []admin.SourceState{{Name: "outbox", Type: "outbox", Outbox: &c.outbox}}
			s.known.Linger = c.linger
			s.wantJudgement(t, c.want, c.says)
		})
	}
}
