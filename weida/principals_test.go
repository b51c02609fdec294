//go:build linux || darwin

package weida

import (
	"os"
	"path/filepath"
	"testing"
)

func TestOnlyListedPrincipalsConnect(t *testing.T) {
	r := inprocRig(t)
	dir := t.TempDir()
	check(t, os.Chmod(dir, 0o700))
	user, group := uint32(os.Geteuid()), uint32(os.Getegid())
	for name, c := range map[string]struct {
		accepted LocalPrincipals
		connects bool
	}{
		"user":   {LocalPrincipals{UIDs: []uint32{user + 1, user}}, true},
		"group":  {LocalPrincipals{UIDs: []uint32{user + 1}, GIDs: []uint32{group}}, true},
		"others": {LocalPrincipals{UIDs: []uint32{user + 1}, GIDs: []uint32{group + 1}}, false},
	} {
		path := filepath.Join(dir, name)
		b := must1(r.runtime(Options{}).Listener().BindUnixFor(path, c.accepted))(t)
		if mode := must1(os.Stat(path))(t).Mode().Perm(); mode != 0o666 {
			t.Errorf("%s: the mode is %o, which keeps listed users out", name, mode)
		}
		err := r.runtime(Options{}).Peer(ClientTLS{}).Connect(deadline(t), b.URL("/x"))
		if (err == nil) != c.connects {
			t.Errorf("%s: Connect returned %v", name, err)
		}
	}
	if _, err := r.runtime(Options{}).Listener().BindUnixFor(filepath.Join(dir, "none"), LocalPrincipals{}); err == nil {
		t.Error("bound a socket for nobody")
	}
}
