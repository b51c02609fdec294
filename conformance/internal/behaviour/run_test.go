package behaviour

import (
	"regexp"
	"strings"
	"testing"
)

// Each driver is a shell script that never connects.
func TestADriverThatLiesFails(t *testing.T) {
	for _, c := range []struct{ scenario, driver, want string }{
		{"client/replies", `read l; echo ok; read l; echo acked`, "false ack"},
		{"client/replies", `read l; echo ok; read l; echo unknown`, "the driver answered"},
		{"producer/order", `for l in 1 2 3 4; do read l; echo ok; done; read l; echo a=acked`, "false ack"},
		{"log/return", `read l; echo ok; read l`, "100 of 100 events are not stored"},
		{"log/no-daemon", `read l; echo ok; read l; echo weir: 99 log lines were dropped >&2`, "99 are reported"},
		{"log/no-daemon", `read l; echo ok; read l; echo weir: 100 log lines were dropped >&2`, ""},
		{"log/return", `read l; echo skip`, "skipped"},
	} {
		err := Run(t.Context(), regexp.MustCompile("^"+c.scenario+"$"), []string{"sh", "-c", c.driver})[0].Err
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s with %s: got %v, want %q", c.scenario, c.driver, err, c.want)
		}
	}
}
