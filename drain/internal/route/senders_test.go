package route

import (
	"fmt"
	"testing"
)

func TestAThousandSendersShareGroupsAndStayInThem(t *testing.T) {
	var s senders
	first, lanes := map[[2]int]int{}, map[[2]int]int{}
	for round := range 2 {
		for stream := range 10 {
			for sender := range 1000 {
				group := s.groupOf(stream, fmt.Sprint("shop-", sender))
				if round == 0 {
					first[[2]int{stream, sender}] = group
					lanes[[2]int{stream, group}]++
				} else if group != first[[2]int{stream, sender}] {
					t.Fatalf("sender %d of stream %d has changed its group", sender, stream)
				}
			}
		}
	}
	for group := range senderGroups {
		if n := lanes[[2]int{0, group}]; n < 5 || n > 32 {
			t.Errorf("group %d has %d senders", group, n)
		}
	}
	if len(lanes) > maxGroups+10 {
		t.Errorf("%d lanes", len(lanes))
	}
}
