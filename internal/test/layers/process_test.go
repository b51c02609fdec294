package layers

import (
	"io/fs"
	"os"
	"path"
	"regexp"
	"strings"
	"testing"

	"github.com/weir-agent/weir/internal/test/launchtest"
)

var changesProcess = regexp.MustCompile(`\b(runtime\.(LockOSThread|Set[A-Za-z]*(Profile|GOMAXPROCS)|GOMAXPROCS\([^0])|` +
	`(unix|syscall)\.(Setpriority|Setrlimit|Umask|Prctl|SchedSet|Unshare|Mlockall|Fchdir)|signal\.(Notify|Ignore|Reset)|` +
	`os\.(Setenv|Unsetenv|Chdir|Exit)|debug\.(Set|FreeOSMemory)|slog\.Set|log\.Set(Output|Flags|Prefix))`)

// mayChangeProcess gives the reason for each exception.
var mayChangeProcess = map[string]string{
	"drain/internal/source/thread_linux.go":              "it runs only with host.Options.OwnsProcess",
	"drain/internal/source/thread_other.go":              "likewise",
	"internal/system/unixsocket/bind_other.go":           "macOS takes a socket's mode from the umask, which is restored",
	"weida/internal/localtransport/namedpipe_windows.go": "Windows identifies a peer on a thread, which is given back",
}

func TestLibrariesLeaveTheProcessAlone(t *testing.T) {
	root := os.DirFS(launchtest.Root())
	check := func(name string, _ fs.DirEntry, err error) error {
		isCode := strings.HasSuffix(name, ".go") && !strings.HasSuffix(name, "_test.go")
		if err != nil || !isCode || within(path.Dir(name), testSupport) {
			return err
		}
		code, err := fs.ReadFile(root, name)
		isProgram := strings.Contains(string(code), "package main\n")
		if call := changesProcess.Find(code); call != nil && !isProgram && mayChangeProcess[name] == "" {
			t.Errorf("%s uses %s: only a program may change its process", name, call)
		}
		return err
	}
	for dir := range strings.FieldsSeq(product + " internal") {
		if err := fs.WalkDir(root, dir, check); err != nil {
			t.Fatal(err)
		}
	}
}
