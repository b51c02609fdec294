package cli

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/weir-agent/weir/drain/deadletter"
	"github.com/weir-agent/weir/wab/record"
	"github.com/weir-agent/weir/wab/vfs"
)

// useSixLetters gives the commands a data directory with six letters. Letter i has failed i hours and a half ago. The
// customers are c0 to c2 in turn, and the two reasons alternate.
func useSixLetters(t *testing.T) {
	data := t.TempDir()
	path := filepath.Join(data, "deadletter")
	if err := errors.Join(os.Chmod(data, 0o700), os.Mkdir(path, 0o700)); err != nil {
		t.Fatal(err)
	}
	dir, err := vfs.OpenDir(path)
	if err != nil {
		t.Fatal(err)
	}
	store, err := deadletter.Open(dir, deadletter.Options{})
	if err != nil {
		t.Fatal(err)
	}
	for i := range 6 {
		l := deadletter.Letter{Status: []int{400, 422}[i%2], Attempts: 1, Died: time.Now().Add(-time.Duration(2*i+1) * time.Hour / 2)}
		l.Reason = fmt.Sprintf("HTTP %d: %s (request 7f3a%d)", l.Status, []string{"No address", "bad currency"}[i%2], i)
		l.Record = record.Record{Payload: fmt.Appendf(nil, `{"customer":"c%d","item":"i%d"}`, i%3, i), Appended: time.Now()}
		l.Segment, l.Index = "shard_00/seg", uint64(i+1)
		l.ID = record.ComputeID(l.Segment, l.Index, l.Payload)
		err = errors.Join(err, store.Add(t.Context(), l))
	}
	if err := errors.Join(err, store.Close(), dir.Close()); err != nil {
		t.Fatal(err)
	}
	t.Setenv("WEIR_DATA_DIR", data)
	t.Setenv("WEIR_DRAIN_ORDER_KEY", "{.customer}")
}

func TestEveryCommandSelectsTheSameLetters(t *testing.T) {
	for flags, want := range map[string]int{
		"--status=422": 3, "--status=0": 0, "--key=c1": 2, "--key=c": 0, "--reason=no ADDRESS": 3,
		"--reason=currency (request *)": 3, "--contains=i4": 1, "--since=2h": 2, "--until=2h": 4, "--key=c1|--status=400": 1,
	} {
		useSixLetters(t)
		run := func(command string) string {
			return output(t, append(strings.Fields("deadletter "+command), strings.Split(flags, "|")...)...)
		}
		for command, head := range map[string]int{"list": 1, "list --json": 0, "export": 0} {
			if text := run(command); strings.Count(text, "\n") != head+want {
				t.Errorf("%s %s: want %d letters:\n%s", command, flags, want, text)
			}
		}
		if text := run("requeue --all"); !strings.HasPrefix(text, fmt.Sprint(want, " record")) {
			t.Errorf("requeue %s: %s", flags, text)
		}
		run("drop --yes --include-parked")
		if left := strings.Count(output(t, "deadletter", "export"), "\n"); left != 6-want {
			t.Errorf("drop %s has left %d letters", flags, left)
		}
	}
}

func TestADoubtfulSelectionDropsNothing(t *testing.T) {
	useSixLetters(t)
	for _, flags := range []string{"--all --key=", "--all --reason=", "--since=soon", "--since=1h --until=2h", "--status=400 abcd", ""} {
		var out strings.Builder
		if code := Main(strings.Fields("deadletter drop --yes "+flags), nil, &out, &out); code != 2 {
			t.Errorf("%q: exit status %d: %s", flags, code, &out)
		}
	}
}

func TestTheListShowsTheEventsAndGroupsTheReasons(t *testing.T) {
	useSixLetters(t)
	for command, wants := range map[string][]string{
		"list":         {`c2   {"customer":"c2","item":"i5"}`},
		"list --json":  {`"sink":"default"`, `"order_key":"c2","body":"{\"customer\":\"c2\",\"item\":\"i5\"}"`},
		"list --group": {"\n3        3     0       0         422 ", "HTTP 400: No address (request *)\n"},
	} {
		text := output(t, strings.Fields("deadletter "+command)...)
		for _, want := range wants {
			if !strings.Contains(text, want) {
				t.Errorf("%s lacks %q:\n%s", command, want, text)
			}
		}
	}
}
