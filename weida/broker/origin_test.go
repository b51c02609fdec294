package broker

import (
	"strings"
	"testing"
)

func TestOnlyALongOriginTakesRoomInAQueue(t *testing.T) {
	for originBytes, want := range map[int]int{0: 100, 170: 100, 256: 100, 256 + 400: 50} {
		q, err := NewQueue(Config{Bytes: 100 * 400}, State{})
		if err != nil {
			t.Fatal(err)
		}
		for err == nil {
			_, _, err = q.Admit(&Message{Body: make([]byte, 400-MessageCharge), Origin: strings.Repeat("o", originBytes)})
		}
		if got := q.Stats().Messages; got != want {
			t.Errorf("the queue holds %d messages with origins of %d bytes, want %d", got, originBytes, want)
		}
	}
}
