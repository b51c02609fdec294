package daemon

import "testing"

// docs/reference/guarantees.md promises the default interval, which package wab tests.
func TestTheDaemonKeepsTheDefaultSyncInterval(t *testing.T) {
	if got := (&storage{retainer: new(retainer)}).wabOptions(testConfig(t), nil).SyncInterval; got != 0 {
		t.Errorf("SyncInterval is %v, want 0 for the default", got)
	}
}
