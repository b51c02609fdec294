//go:build servers

package containers

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/ledger"
	"github.com/weir-agent/weir/internal/test/s3test"
	"github.com/weir-agent/weir/internal/test/testaddr"
)

// pod does for a manifest what the kubelet and a container runtime do. Every container runs from weir's image, as
// process 1 on a read-only root. They share this machine's loopback network.
type pod struct {
	t        *testing.T
	image    *image
	manifest example
	admin    string
	volumes  map[string]string // directories by name
	env      []string          // for every container
	weir     *launchtest.Process

	status   atomic.Int64 // of the endpoint's responses
	requests atomic.Int64
	sent     ledger.Sent
	arrived  ledger.Arrived
}

func (p *pod) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	status := int(p.status.Load())
	if err == nil && status == http.StatusOK {
		p.arrived.Deliver(string(body), ledger.Delivery{ID: r.Header.Get("Idempotency-Key")})
	}
	p.requests.Add(1)
	w.WriteHeader(status)
}

// newPod takes pairs of texts to replace in the manifest.
func newPod(t *testing.T, img *image, file string, replace ...string) *pod {
	p := &pod{t: t, image: img, admin: testaddr.Reserve(t), volumes: map[string]string{}}
	p.status.Store(http.StatusOK)
	endpoint := httptest.NewServer(p)
	t.Cleanup(endpoint.Close)
	replace = append(replace, "https://api.example.com", endpoint.URL, "0.0.0.0:9185", p.admin)
	p.manifest = readExample(t, "kubernetes/"+file, replace...)
	return p
}

func (p *pod) must(err error) {
	p.t.Helper()
	if err != nil {
		p.t.Fatal(err)
	}
}

// start creates the pod anew, and waits for weir's startup probe. Only a persistent volume keeps its content.
func (p *pod) start(env ...string) {
	spec := p.manifest.Spec.Template.Spec
	for _, v := range spec.Volumes {
		p.volumes[v.Name] = p.t.TempDir()
		p.must(os.Chmod(p.volumes[v.Name], 0o777))
		if v.ConfigMap != nil {
			writeFile(p.t, p.volumes[v.Name]+"/weir.toml", p.manifest.Data["weir.toml"])
		}
	}
	if p.volumes["weir-data"] == "" { // from a claim
		p.volumes["weir-data"] = p.t.TempDir()
		p.must(os.Chmod(p.volumes["weir-data"], 0o755))
	}
	if group := spec.Security.FSGroup; group != 0 {
		for _, volume := range p.volumes {
			launchtest.ApplyFSGroup(p.t, volume, group)
		}
	}
	own := p.container("weir")
	p.weir = launchtest.Start(p.t, p.command(own, env, p.image.Entrypoint...))
	p.weir.Await("the startup probe", func() bool {
		resp, err := http.Get("http://" + p.admin + own.Startup.Get.Path)
		return err == nil && resp.Body.Close() == nil && resp.StatusCode == http.StatusOK
	})
}

func (p *pod) container(name string) container {
	spec := p.manifest.Spec.Template.Spec
	all := slices.Concat(spec.Init, spec.Containers)
	return all[slices.IndexFunc(all, func(c container) bool { return c.Name == name })]
}

// command returns a command that runs argv as the container c, with further variables.
func (p *pod) command(c container, env []string, argv ...string) *exec.Cmd {
	root := p.t.TempDir()
	p.must(os.Chmod(root, 0o755))
	// The arguments of the script are the image's root, the container's root, and the command.
	script := `mount --bind "$1" "$2"; mkdir -p "$2/proc"; mount -t proc proc "$2/proc"` + "\n"
	for _, m := range c.Mounts {
		options := "bind"
		if m.ReadOnly {
			options = "bind,ro"
		}
		script += fmt.Sprintf(`mkdir -p "$2%s"; mount -o %s '%s' "$2%[1]s"`+"\n", m.Path, options, p.volumes[m.Name])
	}
	user := p.image.User
	if c.Security.User != 0 {
		user = fmt.Sprintf("%d:%[1]d", c.Security.User)
	}
	groups := ""
	if group := p.manifest.Spec.Template.Spec.Security.FSGroup; group != 0 {
		groups = fmt.Sprint(group)
	}
	script += fmt.Sprintf(`mount -o remount,bind,ro "$2"; shift; exec chroot --userspec=%s --groups='%s' "$@"`,
		user, groups)
	cmd := exec.Command("sh", append([]string{"-ec", script, "sh", p.image.root, root}, argv...)...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWPID, Unshareflags: syscall.CLONE_NEWNS}
	if c.Name != "app" { // which has an image of its own
		cmd.Env = slices.Clone(p.image.Env)
	}
	for _, v := range c.Env {
		cmd.Env = append(cmd.Env, v.Name+"="+v.Value)
	}
	cmd.Env = slices.Concat(cmd.Env, p.env, env, []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin"})
	return cmd
}

// events returns lines that the ledger expects.
func (p *pod) events(label string, count int) string {
	var lines strings.Builder
	for i := range count {
		name := ledger.Mix{Text: true, Largest: 64 << 10}.Name(fmt.Sprint(label, i))
		p.sent.Send(name)
		p.sent.Ack(name, "")
		fmt.Fprintf(&lines, "%s\n", ledger.Payload(name))
	}
	return lines.String()
}

// push pushes events as the application.
func (p *pod) push(label string, count int) {
	p.t.Helper()
	cmd := p.command(p.container("app"), nil, "/usr/bin/weir", "push")
	cmd.Stdin = strings.NewReader(p.events(label, count))
	if out, err := cmd.CombinedOutput(); err != nil {
		p.t.Fatalf("push: %v\n%s", err, out)
	}
}

// failAndPush starts an outage, and waits until it has made weir hold its records.
func (p *pod) failAndPush(label string, count int) {
	p.status.Store(http.StatusNotFound)
	before := p.requests.Load()
	p.push(label, count)
	p.weir.Await("a refused request", func() bool { return p.requests.Load() > before })
}

func (p *pod) wantExit(status int, lastLine string) {
	p.t.Helper()
	got := p.weir.AwaitExit()
	if got != status || !strings.HasSuffix(strings.TrimSpace(p.weir.Log.String()), lastLine) {
		p.t.Fatalf("exit status %d, want %d and a last line with %q:\n%s", got, status, lastLine, p.weir.Log)
	}
}

func (p *pod) wantBalance(count int) {
	p.t.Helper()
	result := ledger.Balance(&p.sent, &p.arrived)
	if err := result.Err(); err != nil || result.Delivered != count {
		p.t.Errorf("%v: %v", result, err)
	}
	p.t.Log(result)
}

func TestPodsFromTheImage(t *testing.T) {
	img := buildImage(t)
	t.Run("a pod's life", func(t *testing.T) { testStatefulSet(t, img) })
	t.Run("scale down", func(t *testing.T) { testScaleDown(t, img) })
	t.Run("scale down in an outage", func(t *testing.T) { testScaleDownInAnOutage(t, img) })
	t.Run("sidecar", func(t *testing.T) { testSidecar(t, img) })
	t.Run("sidecar replaced in an outage", func(t *testing.T) { testReplacedSidecar(t, img) })
	t.Run("job", func(t *testing.T) { testJob(t, img) })
}

func testStatefulSet(t *testing.T, img *image) {
	p := newPod(t, img, "statefulset.yaml")
	// As a hub, weir also keeps a private key on the volume.
	hub := []string{"WEIR_SOURCE_WEIDA_LISTEN=127.0.0.1:0", "WEIR_SOURCE_WEIDA_ANYBODY=true"}
	p.start(append(hub, "WEIR_DELIVER_BEFORE_EXIT=300ms")...)
	p.push("before", 50)
	p.weir.Await("the first events", func() bool {
		return p.command(p.container("weir"), nil, "/usr/bin/weir", "drain", "wait").Run() == nil
	})
	p.failAndPush("outage", 30)
	p.weir.Signal(syscall.SIGTERM)
	p.wantExit(0, "records_remaining=30 dead_letters=0")

	p.start(hub...)
	p.failAndPush("second", 20)
	p.weir.Signal(syscall.SIGTERM)
	p.weir.AwaitText(p.weir.Log, func(log string) bool { return strings.Contains(log, "delivering before exit") })
	p.status.Store(http.StatusOK)
	p.wantExit(0, "records_remaining=0 dead_letters=0")
	p.wantBalance(100)
}

// newSidecar returns the sidecar's pod, with its hand-off on a server of the test.
func newSidecar(t *testing.T, img *image) *pod {
	server := s3test.Start(t)
	server.MakeBucket("backlogs")
	bucket := server.URL() + "/backlogs/app?region=" + s3test.Region
	p := newPod(t, img, "sidecar.yaml", "s3://example-backlogs/app?region=eu-central-1", bucket)
	if !strings.Contains(p.manifest.Data["weir.toml"], bucket) {
		t.Fatal("the manifest has another bucket than the test replaces")
	}
	p.env = []string{
		"AWS_EC2_METADATA_DISABLED=true", "AWS_ACCESS_KEY_ID=" + s3test.AccessKey,
		"AWS_SECRET_ACCESS_KEY=" + s3test.SecretKey, "BACKLOG_KEY=" + strings.Repeat("5a", 32),
	}
	return p
}

func testReplacedSidecar(t *testing.T, img *image) {
	p := newSidecar(t, img)
	p.start("WEIR_DELIVER_BEFORE_EXIT=300ms")
	p.failAndPush("outage", 30)
	p.weir.Signal(syscall.SIGTERM)
	if status := p.weir.AwaitExit(); status != 0 || !strings.Contains(p.weir.Log.String(), "records_handed_off=30") {
		t.Fatalf("exit status %d:\n%s", status, p.weir.Log)
	}

	p.status.Store(http.StatusOK)
	p.start()
	if out, err := p.command(p.container("weir"), nil, "/usr/bin/weir", "drain", "wait").CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	p.wantBalance(30)
}

// Each way to get the socket wrong has an error that names the way out.
func testSidecar(t *testing.T, img *image) {
	p := newSidecar(t, img)
	app := p.container("app")
	app.Mounts = p.container("weir").Mounts
	for _, c := range []struct {
		weir, app []string
		want      string
	}{
		{[]string{"WEIR_SOCKET_MODE=0600"}, nil, "set weir's socket.mode to 0666"},
		{[]string{"WEIR_SOCKET_MODE=0660"}, nil, "only the group 65532 may connect"},
		{[]string{"WEIR_SOCKET=/data/weir/s"}, []string{"WEIR_SOCKET=/data/weir/s"}, "may not enter /data/weir"},
		{nil, []string{"WEIR_DAEMON_UID="}, "set WEIR_DAEMON_UID=65532"},
		{[]string{"WEIR_SOCKET_PEER_UIDS=7"}, nil, "socket.peer_uids"},
	} {
		p.start(c.weir...)
		out, err := p.command(app, c.app, "/usr/bin/weir", "health").CombinedOutput()
		if err == nil || !strings.Contains(string(out), c.want) {
			t.Errorf("weir has %q, the application %q: %v: %s", c.weir, c.app, err, out)
		}
		p.weir.Stop()
	}
	for socket, want := range map[string]string{
		"/run/weir/s": "/run/weir/weir/s works", "/usr/weir/s": "mount a writable volume at /usr",
	} {
		out, err := p.command(p.container("weir"), []string{"WEIR_SOCKET=" + socket}, img.Entrypoint...).CombinedOutput()
		if err == nil || !strings.Contains(string(out), want) {
			t.Errorf("with the socket %s: %v: %s", socket, err, out)
		}
	}
	p.start()
	p.push("event", 20)
	p.weir.Signal(syscall.SIGTERM)
	p.wantExit(0, "records_remaining=0 dead_letters=0 records_handed_off=0")
	p.wantBalance(20)
}

func testJob(t *testing.T, img *image) {
	p := newPod(t, img, "job.yaml")
	delivered := p.container("delivered")
	p.start()
	p.push("pushed", 20)
	writeFile(t, filepath.Join(p.volumes["app-logs"], "job.log"), p.events("logged", 20))
	if out, err := p.command(delivered, nil, delivered.Command...).CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	p.wantBalance(40)
	// A job that fails is followed by no other container, and its last line may lack a newline.
	writeFile(t, filepath.Join(p.volumes["app-logs"], "crash.log"), strings.TrimSpace(p.events("last", 20)))
	p.weir.Signal(syscall.SIGTERM)
	p.wantExit(0, "records_remaining=0 dead_letters=0")
	p.wantBalance(60)

	p.start("WEIR_DELIVER_BEFORE_EXIT=300ms")
	p.failAndPush("outage", 5)
	err := p.command(delivered, nil, append(delivered.Command, "--timeout", "100ms")...).Run()
	if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != 1 {
		t.Errorf("in an outage, the last container ends with %v", err)
	}
	p.weir.Signal(syscall.SIGTERM)
	p.wantExit(1, "records_remaining=5 dead_letters=0")
}
