package filesystem

import "testing"

func TestAPathThatDoesNotExistHasTheTypeOfItsParent(t *testing.T) {
	if got := Of("/proc/self/no/such/file"); got != "proc" {
		t.Errorf("got %q, want proc", got)
	}
}

func TestFindMount(t *testing.T) {
	const mounts = "32 1 254:0 / / rw,relatime shared:1 master:2 - ext4 /dev/vda rw\n" +
		"50 32 7:0 / /mnt/a\\040-\\040b rw,nosuid,nodev - fuseblk /dev/loop0 rw,user_id=0\n" +
		"53 32 0:44 / /mnt/c rw - fuse.a\x1b[2Jb /srv rw\n" +
		"54 32 0:45 / /cut -"
	for device, want := range map[string]Type{
		"254:0": "ext4", "7:0": "fuseblk", "0:44": "fuse.a[2Jb", "0:45": "", "0:4": "",
	} {
		if got := parseMounts(mounts).ofDevice(device).kind; got != want {
			t.Errorf("%s: got %q, want %q", device, string(got), string(want))
		}
	}
}

func TestAnOverlayHasTheCaveatOfWhatItWritesTo(t *testing.T) {
	typeAt := func(path string) Type { return map[string]Type{"/run/a b": "tmpfs", "/srv/volatile": "ext4"}[path] }
	for options, like := range map[string]Type{
		`lowerdir=/srv/volatile,upperdir=/run/a\040b`: "tmpfs",
		`lowerdir=/run/a\040b,upperdir=/srv/volatile`: "ext4",
		"upperdir=/srv/volatile,volatile":             "tmpfs",
		"upperdir=/of/the/host,fsync=volatile":        "tmpfs",
		"upperdir=/of/the/host":                       "ext4",
	} {
		m := parseMounts("60 32 0:50 / /data rw - overlay overlay rw," + options).ofDevice("0:50")
		if got := caveatOf(m, typeAt); got != like.AckCaveat() {
			t.Errorf("%s: the caveat is %q", options, got)
		}
	}
}
