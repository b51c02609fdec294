//go:build servers

package containers

import (
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/testtier"
)

// image is the container image, unpacked.
type image struct {
	root string
	// From its configuration:
	User       string
	Env        []string
	Entrypoint []string
}

// buildah runs that program with a store of its own. It needs no container engine.
type buildah struct {
	t     *testing.T
	store string
}

func (b buildah) run(args ...string) string {
	b.t.Helper()
	store := []string{"--root", b.store + "/root", "--runroot", b.store + "/run", "--storage-driver", "vfs"}
	return output(b.t, "", "buildah", append(store, args...)...)
}

// build builds an image without a registry, and returns its root directory.
func (b buildah) build(name, context string, flags ...string) string {
	b.t.Helper()
	b.run(append(append([]string{"bud", "--isolation", "chroot", "--pull-never", "-t", name}, flags...), context)...)
	return b.run("mount", b.run("from", "--pull-never", name))
}

func output(t *testing.T, dir, program string, args ...string) string {
	t.Helper()
	var log strings.Builder
	cmd := exec.Command(program, args...)
	cmd.Dir, cmd.Stderr = dir, &log
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%v: %v\n%s\n%s", cmd, err, out, &log)
	}
	return strings.TrimSpace(string(out))
}

func writeFile(t *testing.T, path, text string) {
	t.Helper()
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(text), 0o644)); err != nil {
		t.Fatal(err)
	}
}

// buildImage builds deploy/Containerfile in a checkout in which make run and make release have run. This machine's Go
// toolchain stands in for the image golang.
func buildImage(t *testing.T) *image {
	testtier.Full(t)
	_, err := exec.LookPath("buildah")
	if err == nil && os.Geteuid() != 0 {
		err = errors.New("containers with several users need root")
	}
	launchtest.Missing(t, err)
	b, context := buildah{t, t.TempDir()}, t.TempDir()
	output(t, launchtest.Root(), "sh", "-ec",
		`git ls-files -z -co --exclude-standard | tar -c --null --ignore-failed-read -T - | tar -x -C "$0"`, context)
	leftovers := []string{"weir-data/identity/identity.pem", "dist/weir-linux-arm", "dist/weir-linux-amd64", "bin/weir"}
	for _, name := range leftovers {
		writeFile(t, filepath.Join(context, name), "left over")
	}

	probe := filepath.Join(t.TempDir(), "Containerfile")
	writeFile(t, probe, "FROM scratch\nCOPY . /\n")
	copied := b.build("context", context, "-f", probe)
	for _, name := range leftovers {
		if _, err := os.Stat(filepath.Join(copied, name)); err == nil {
			t.Errorf("the build context has %s", name)
		}
	}

	flags := append(b.standInForGolang(), "-f", filepath.Join(context, "deploy/Containerfile"))
	img := &image{root: b.build("weir", context, flags...)}
	var inspected struct{ OCIv1 struct{ Config *image } }
	inspected.OCIv1.Config = img
	if err := json.Unmarshal([]byte(b.run("inspect", "--type", "image", "weir")), &inspected); err != nil {
		t.Fatal(err)
	}
	if info, err := os.Stat(img.root + "/NOTICES"); err != nil || info.Size() == 0 || img.User != "65532:65532" {
		t.Errorf("the image has the user %q and the notices %v, %v", img.User, info, err)
	}
	return img
}

// standInForGolang builds a base image, and returns the flags that use it with this machine's programs and caches.
func (b buildah) standInForGolang() []string {
	b.t.Helper()
	paths := strings.Split(output(b.t, launchtest.Root(), "go", "env", "GOROOT", "GOMODCACHE", "GOCACHE"), "\n")
	goroot, modules, cache := paths[0], paths[1], paths[2]
	base := b.t.TempDir()
	output(b.t, base, "sh", "-ec", `mkdir -p root/tmp root/etc/ssl/certs
		cp /etc/ssl/certs/ca-certificates.crt root/etc/ssl/certs
		for dir in bin lib lib64; do ln -s "usr/$dir" "root/$dir"; done`)
	writeFile(b.t, base+"/Containerfile", "FROM scratch\nCOPY root /\n"+
		"ENV PATH=/goroot/bin:/usr/bin GOMODCACHE=/modules GOCACHE=/cache GOPROXY=off GOTOOLCHAIN=local HOME=/tmp "+
		"GOGC=400 GOFLAGS=-gcflags=all=-dwarf=false\n")
	b.build("golang", base)
	return []string{
		"--from", "localhost/golang", "-v", "/usr:/usr:ro", "-v", goroot + ":/goroot:ro", "-v", modules + ":/modules:ro",
		"-v", cache + ":/cache",
	}
}
