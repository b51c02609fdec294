package service

import (
	"os"
	"testing"
)

func TestRelaxTimersReachesTheRuntimesThreads(t *testing.T) {
	threads, err := os.ReadDir("/proc/self/task")
	if err != nil {
		t.Fatal(err)
	}
	RelaxTimers()
	for _, thread := range threads {
		slack, err := os.ReadFile("/proc/" + thread.Name() + "/timerslack_ns")
		if os.IsPermission(err) {
			t.Skip("reading another thread's timer slack needs CAP_SYS_NICE")
		}
		if string(slack) != "1000000\n" {
			t.Errorf("thread %s: got %q (%v), want 1000000", thread.Name(), slack, err)
		}
	}
}
