package filesystem

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// unitSandbox is like that of weir.service, with one disk that is itself read-only.
func unitSandbox() Sandbox {
	const mounts = `1 0 254:0 / / ro,nosuid - ext4 /dev/vda rw
2 1 0:23 / /run ro,nosuid - tmpfs tmpfs rw
3 2 0:23 /weir /run/weir rw,nosuid - tmpfs tmpfs rw
4 1 0:23 /systemd/inaccessible/dir /home ro,nosuid - tmpfs tmpfs rw
5 1 0:30 / /tmp ro - tmpfs tmpfs rw
6 5 0:30 /systemd-private-1-weir.service-a/tmp /tmp rw - tmpfs tmpfs rw
7 1 254:0 /var/tmp/systemd-private-1-weir.service-b/tmp /var/tmp rw - ext4 /dev/vda rw
8 1 254:0 /var/lib/weir /var/lib/weir rw - ext4 /dev/vda rw
9 1 254:16 / /failed\040disk ro - ext4 /dev/vdb ro
`
	return Sandbox{
		unit: serviceIn("0::/system.slice/system-weir.slice/weir@app.service\n"), runtimeDirs: []string{"/run/weir"},
		layers: parseMounts(mounts).layers(),
	}
}

func TestAnErrorGetsTheDropInThatItNeeds(t *testing.T) {
	const refused = "lock LOCK: read-only file system"
	for _, c := range []struct{ message, writable, want string }{
		{refused, "/w/id:/w:/run/weir:/dev:/tmp/w", "[Unit] RequiresMountsFor=/w [Service] ReadWritePaths=/w"},
		{refused, "/w 5%", `[Unit] RequiresMountsFor="/w 5%%" [Service] ReadWritePaths="/w 5%%"`},
		{refused, "/run/not-there", "[Service] RuntimeDirectory=not-there"},
		{refused, "/failed disk/w", ""},
		{"open /home/a/key: permission denied", "/var/lib/weir", "[Service] ProtectHome=read-only"},
		{
			"mkdir /home/w: permission denied", "/home/w",
			"[Unit] RequiresMountsFor=/home/w [Service] ProtectHome=read-only ReadWritePaths=/home/w",
		},
		{
			"mkdir /var/tmp/a/w: no such file", "/var/tmp/a/w",
			"[Unit] RequiresMountsFor=/var/tmp/a/w [Service] PrivateTmp=no ReadWritePaths=/var/tmp/a/w",
		},
		{`"/tmp/*.log" matches no file`, "", "[Service] PrivateTmp=no"},
		{"open /homework/key: permission denied", "/w", ""},
		{"post http://example.com/home/a: refused", "/w", ""},
	} {
		cause := errors.New(c.message)
		err := unitSandbox().Explain(cause, filepath.SplitList(c.writable)...)
		got := strings.ReplaceAll(regexp.MustCompile("`.*`").FindString(err.Error()), "`", "")
		namesUnit := strings.Contains(err.Error(), "systemctl edit weir@app.service")
		if got != c.want || namesUnit != (c.want != "") || !errors.Is(err, cause) {
			t.Errorf("%+v: %v", c, err)
		}
		container := Sandbox{layers: unitSandbox().layers}
		if container.Explain(cause, c.writable) != cause || container.Advice(c.message) != "" {
			t.Errorf("%+v: there is advice without a unit", c)
		}
	}
}

func TestPlacesThatARestartDeletesAreNamed(t *testing.T) {
	image := parseMounts("1 0 0:9 / / rw - overlay overlay rw\n2 1 8:1 /v /data rw - ext4 /dev/sda1 rw").layers()
	for _, c := range []struct {
		in         Sandbox
		path, want string
	}{
		{unitSandbox(), "/var/tmp/weir", "in a private /var/tmp"},
		{unitSandbox(), "/tmp/out", "in a private /tmp"},
		{unitSandbox(), "/run/weir/data", "in a runtime directory"},
		{unitSandbox(), "/var/lib/weir", ""},
		{Sandbox{unit: "weir.service"}, "/tmp/weir", "in /tmp"},
		{Sandbox{}, "/tmp/weir", ""},
		{Sandbox{isInit: true, layers: image}, "/weir-data", "in the container's writable layer"},
		{Sandbox{isInit: true, layers: image}, "/data/weir", ""},
	} {
		if got, _, _ := strings.Cut(c.in.temporaryPlace(c.path), ","); got != c.want {
			t.Errorf("%s: got %q, want %q", c.path, got, c.want)
		}
	}
	if got := Temporary(os.DevNull); got != "" {
		t.Errorf("a device is %s", got)
	}
	if got := Temporary("/dev/shm/not-there"); Of("/dev/shm") == "tmpfs" && !strings.Contains(got, "memory") {
		t.Errorf("a file on tmpfs is %q", got)
	}
}

func TestALinkIsFollowedToAHiddenTarget(t *testing.T) {
	dir := resolve(t.TempDir())
	for name, target := range map[string]string{"a": "b/../b", "b": "/b", "loop": "loop"} {
		if err := os.Symlink(target, filepath.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	for name, want := range map[string]string{"a/data": "/b/data", "loop": dir + "/loop"} {
		if got := resolve(filepath.Join(dir, name)); got != want {
			t.Errorf("%s: got %s, want %s", name, got, want)
		}
	}
}
