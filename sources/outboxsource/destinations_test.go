package outboxsource

import (
	"strings"
	"testing"

	"github.com/weir-agent/weir/wab/vfs"
)

// weirWith has a sink for each letter. The letter d is a discard sink.
func weirWith(letters string) destinations {
	var sinks []Sink
	for _, letter := range letters {
		sinks = append(sinks, Sink{Destination: string(letter), Discards: letter == 'd'})
	}
	return destinationsOf(Delete, sinks)
}

func TestWhichWeirMayTakeOver(t *testing.T) {
	marking := weirWith("a")
	marking.Done = "sent_at"
	for name, c := range map[string]struct {
		stored, own destinations
		isRecorded  bool
		difference  string
	}{
		"the same":              {stored: weirWith("ab"), own: weirWith("ba")},
		"one more":              {stored: weirWith("a"), own: weirWith("ab")},
		"no discard sink":       {stored: weirWith("ad"), own: weirWith("a")},
		"its own change":        {stored: weirWith("ab"), own: marking, isRecorded: true},
		"another":               {stored: weirWith("ab"), own: weirWith("ac"), difference: "go to b, which"},
		"only a discard sink":   {stored: weirWith("a"), own: weirWith("d"), difference: "go to a, which"},
		"one of two at one URL": {stored: weirWith("aa"), own: weirWith("a"), difference: "go to a, which"},
		"another done":          {stored: weirWith("a"), own: marking, difference: `done = "delete", and this weir "sent_at"`},
	} {
		v := c.own.judge(c.stored.String(), c.isRecorded)
		if (v.difference == "") != (c.difference == "") || !strings.Contains(v.difference, c.difference) {
			t.Errorf("%s: the difference is %q", name, v.difference)
		}
		if v.matches != (c.difference == "" && !c.isRecorded) {
			t.Errorf("%s: it would record the destinations: %t", name, v.matches)
		}
		if after := c.own.judge(v.next, false); !after.matches || after.next != v.next {
			t.Errorf("%s: after the change, the verdict is %+v", name, after)
		}
		if v.difference == "" && v.next != c.own.String() {
			t.Errorf("%s: the table would get %s", name, v.next)
		}
	}
	if v := weirWith("a").judge("{", false); v.difference == "" {
		t.Error("an unreadable row allows a takeover")
	}
}

func TestAnOldWeirDoesNotUndoAConfirmedRemoval(t *testing.T) {
	old, fresh := weirWith("ab"), weirWith("a")
	confirmed := fresh.judge(old.String(), false).next
	if confirmed != `{"done":"delete","sinks":["a"],"retired":["b"]}` {
		t.Errorf("the operator stores %s", confirmed)
	}
	if v := old.judge(confirmed, false); v.difference != "" || v.next != confirmed {
		t.Errorf("the old weir's verdict is %+v", v)
	}
}

func TestADataDirectoryRecordsTheLastDestinationsOfEachSource(t *testing.T) {
	data, err := vfs.OpenDir(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer data.Close()
	first, second := recorded{data, "first"}, recorded{data, "second"}
	for _, err := range []error{first.set("a"), second.set("c"), first.set("b"), first.set("b")} {
		if err != nil {
			t.Fatal(err)
		}
	}
	for stored, want := range map[string]bool{"a": false, "b": true, "c": false} {
		if has, err := first.has(stored); has != want || err != nil {
			t.Errorf("%s: %t, %v", stored, has, err)
		}
	}
	if has, _ := second.has("c"); !has {
		t.Error("one source has removed the record of another")
	}
}
