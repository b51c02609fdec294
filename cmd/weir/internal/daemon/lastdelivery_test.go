package daemon

import (
	"errors"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	weir "github.com/weir-agent/weir/clients/go"
	"github.com/weir-agent/weir/internal/system/filesystem"
)

func TestEachEffortWaitsAsItsRowSays(t *testing.T) {
	const s = time.Second
	for name, c := range map[string]struct {
		outlook
		want [4]bool // by effort
	}{
		"no answer yet":    {outlook{elapsed: s, left: 4 * s, waiting: 1e6, silentFor: s}, [4]bool{true, true, true, true}},
		"will finish":      {outlook{elapsed: s, left: 4 * s, waiting: 80, finished: 20}, [4]bool{true, true, true, true}},
		"may speed up":     {outlook{elapsed: s, left: 4 * s, waiting: 160, finished: 20}, [4]bool{true, true, true, true}},
		"cannot finish":    {outlook{elapsed: s, left: 4 * s, waiting: 161, finished: 20}, [4]bool{false, true, true, true}},
		"too early to say": {outlook{elapsed: s / 10, left: 5 * s, waiting: 1e6, finished: 1}, [4]bool{true, true, true, true}},
		"has just failed":  {outlook{left: 5 * s, waiting: 1, isFailing: true}, [4]bool{false, false, true, true}},
		"keeps failing":    {outlook{elapsed: s, left: 4 * s, waiting: 1, idleFor: s, isFailing: true}, [4]bool{false, false, false, true}},
		"hangs":            {outlook{left: 5 * s, waiting: 1, silentFor: 5 * s}, [4]bool{false, false, true, true}},
	} {
		for e, want := range c.want {
			if effort(e).waitsFor(c.outlook) != want {
				t.Errorf("%s: effort %d: got %t", name, e, !want)
			}
		}
	}
}

func (r *exitRig) push(payload string) {
	ticket, err := r.daemon.storage.engine.Writable()[0].Append(weir.Durable, []byte(payload))
	if err := errors.Join(err, ticket.Wait()); err != nil {
		r.t.Fatal(err)
	}
}

func TestByDefaultAStopDeliversToAHealthyEndpoint(t *testing.T) {
	r := startExitRig(t, http.StatusOK, nil, "deliver_before_exit", unset, "drain.linger", "1h")
	r.push(`{"n":1}`)
	if line, err := r.exit(); err != nil || !strings.Contains(r.accepted.String(), `{"n":1}`) {
		t.Errorf("%v: %s", err, line)
	}
}

func TestByDefaultAStopLeavesABacklogOnALastingDisk(t *testing.T) {
	for _, status := range []int{http.StatusNotFound, http.StatusBadGateway} {
		r := startExitRig(t, status, nil, "deliver_before_exit", unset)
		r.pushUntilPause()
		line, err := r.exit()
		hasWaited := strings.Contains(r.log.String(), "delivering before exit")
		if err != nil || hasWaited || !strings.Contains(line, "records_remaining=1") {
			t.Errorf("%d: %v:\n%s", status, err, &r.log)
		}
	}
}

func TestAStopFailsIfItLeavesRecordsOnATemporaryDisk(t *testing.T) {
	if _, err := os.Stat("/dev/shm"); err != nil || !filesystem.IsTemporary("/dev/shm") {
		t.Skip("it needs a tmpfs at /dev/shm")
	}
	for name, c := range map[string]struct {
		atTheStop int
		fails     string // fail_if_undelivered
		want      error
	}{
		"the endpoint is back":     {http.StatusOK, unset, nil},
		"it is still down":         {http.StatusBadGateway, unset, ErrUndelivered},
		"the user accepts to lose": {http.StatusBadGateway, "false", nil},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir, err := os.MkdirTemp("/dev/shm", "weir")
			if err != nil {
				t.Fatal(err)
			}
			defer os.RemoveAll(dir)
			r := startExitRig(t, http.StatusBadGateway, nil, "wab.dir", dir, "wab.min_free_bytes", "0",
				"deliver_before_exit", unset, "fail_if_undelivered", c.fails)
			r.pushUntilPause()
			r.answer(c.atTheStop)
			line, err := r.exit()
			isDelivered := strings.Contains(line, "records_remaining=0")
			hasAdvice := strings.Contains(r.log.String(), "left on a temporary disk")
			if !errors.Is(err, c.want) || isDelivered != (c.atTheStop == http.StatusOK) || hasAdvice != (c.want != nil) {
				t.Errorf("got %v, want %v:\n%s", err, c.want, &r.log)
			}
		})
	}
}
