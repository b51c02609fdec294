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
		if got := findMount(mounts, device); got != want {
			t.Errorf("%s: got %q, want %q", device, string(got), string(want))
		}
	}
}
