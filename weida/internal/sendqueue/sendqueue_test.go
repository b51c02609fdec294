package sendqueue

import "testing"

func TestDropTableTopicLimit(t *testing.T) {
	table := DropTable{Topics: 2}
	for _, topic := range []string{"a", "b", "c", "a"} {
		table.Add(topic, overBytes)
	}
	if a, c, all := table.On("a"), table.On("c"), table.Total(); a.OverBytes != 2 || c.Total() != 0 ||
		all.OverBytes != 4 {
		t.Errorf("got %+v, %+v of %+v", a, c, all)
	}
}
