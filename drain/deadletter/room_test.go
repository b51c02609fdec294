package deadletter

import "testing"

func TestSpilledAndBlockedLettersLeaveRoomForOthers(t *testing.T) {
	st := Stats{MaxBytes: 1000, Bytes: 600}
	for kind, want := range map[Kind]int64{Spilled: -100, Blocked: 150, Failed: 400, Requeued: 400, Dead: 400} {
		if got := st.Room(kind); got != want {
			t.Errorf("%v: room for %d bytes, want %d", kind, got, want)
		}
	}
}
