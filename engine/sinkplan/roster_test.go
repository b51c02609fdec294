package sinkplan

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/weir-agent/weir/internal/storage/tally"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/wab/vfs"
)

func TestARosterReplacesTheLastOne(t *testing.T) {
	disk := vfstest.NewDisk()
	first := Roster{{Name: "a", Traits: Traits{Target: "1"}, Sources: tally.SourceBits{5}, FormerNames: []string{"old"}}}
	second := first.WithTraits(map[string]Traits{"a": {Target: "2", MaySkip: true}}).WithTraits(map[string]Traits{"a": {}})
	for _, roster := range []Roster{first, second, second} {
		if err := roster.Store(disk); err != nil {
			t.Fatal(err)
		}
		if got := ReadRoster(disk); !reflect.DeepEqual(got, roster) {
			t.Errorf("got %v, want %v", got, roster)
		}
	}
	if got := disk.Names(); !slices.Equal(got, []string{"sinks_2"}) || first[0].Target+second[0].Target != "12" {
		t.Errorf("the files are %v, and the rosters are %v and %v", got, first, second)
	}
}

func TestARosterThatCannotBeTrustedIsIgnored(t *testing.T) {
	const valid = `{"version":1,"sinks":[{"name":"a","target":"1"}]}`
	for text, entries := range map[string]int{
		valid:                               1,
		valid[:20]:                          0,
		strings.Replace(valid, "1", "2", 1): 0,
		valid + strings.Repeat(" ", maxRosterBytes): 0,
	} {
		disk := vfstest.NewDisk()
		err := vfs.WriteFile(disk, "sinks_7", func(file vfs.File) error {
			_, err := file.WriteAt([]byte(text), 0)
			return err
		})
		if got := ReadRoster(disk); len(got) != entries || err != nil {
			t.Errorf("%.60q gives %v; error: %v", text, got, err)
		}
	}
}

func TestAFormerNameEndsWhenAnotherSinkTakesIt(t *testing.T) {
	stored := storedAfter("y=A")
	stored.Roster[0].FormerNames = []string{"w", "x"}
	roster := Make(stored, configure("y=A x=B"), Routes{}).Roster
	for name, want := range map[string]string{"w": "y", "x": "x", "": ""} {
		if got := roster.PresentName(name, []string{"y"}); got != want {
			t.Errorf("%q is now %q, want %q", name, got, want)
		}
	}
}
