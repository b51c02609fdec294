//go:build servers

package containers

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/weir-agent/weir/internal/test/markdown"
)

// scaleDown is the procedure of docs/operations/backup.md, "Scale a StatefulSet down", for the pod that it removes.
type scaleDown struct {
	pod       *pod
	waitArgv  []string // what kubectl exec runs
	safeLevel string   // the level of the last line that permits deleting the claim
	claim     string   // the name of the claim's template
}

// readScaleDown reads the procedure from the page, and checks its commands against the manifest.
func readScaleDown(t *testing.T, img *image) scaleDown {
	p := newPod(t, img, "statefulset.yaml")
	set := p.manifest
	if len(set.Spec.Claims) != 1 || cmp.Or(set.Spec.Retention.WhenScaled, "Retain") != "Retain" {
		t.Fatalf("got the claims %v with the policy %v, want one that is retained", set.Spec.Claims, set.Spec.Retention)
	}
	s := scaleDown{pod: p, claim: set.Spec.Claims[0].Metadata.Name}

	section := markdown.Read(t, "../../../../docs/operations/backup.md").Section("Scale a StatefulSet down")
	text := strings.Join(strings.Fields(section.Text), " ")
	level := regexp.MustCompile("has the level `(\\w+)`").FindStringSubmatch(text)
	if level == nil {
		t.Fatal("the page names no level for the last line")
	}
	s.safeLevel = level[1]
	var commands []string
	for _, match := range regexp.MustCompile("`kubectl ([^`]+)`").FindAllStringSubmatch(text, -1) {
		command, argv, isExec := strings.Cut(match[1], " -- ")
		if isExec {
			s.waitArgv = strings.Fields(argv)
		}
		commands = append(commands, command)
	}

	const replicas = 3
	lastPod := fmt.Sprintf("%s-%d", set.Metadata.Name, replicas-1)
	want := []string{
		fmt.Sprintf("exec %s -c %s", lastPod, set.container().Name),
		fmt.Sprintf("logs -f %s -c %s", lastPod, set.container().Name),
		fmt.Sprintf("scale %s %s --replicas %d", strings.ToLower(set.Kind), set.Metadata.Name, replicas-1),
		fmt.Sprintf("delete pvc %s-%s", s.claim, lastPod),
	}
	if !slices.Equal(commands, want) {
		t.Fatalf("the page has the kubectl commands\n%q, but the manifest needs\n%q", commands, want)
	}
	return s
}

// wait stands in for kubectl exec.
func (s scaleDown) wait(flags ...string) error {
	argv := slices.Concat(s.waitArgv, flags)
	out, err := s.pod.command(s.pod.manifest.container(), nil, argv...).CombinedOutput()
	if err != nil {
		return fmt.Errorf("%q: %w: %s", argv, err, out)
	}
	return nil
}

// removePod stands in for kubectl scale and kubectl logs. It reports whether the page permits deleting the claim.
func (s scaleDown) removePod() (safe bool) {
	s.pod.weir.Signal(syscall.SIGTERM)
	s.pod.weir.AwaitExit()
	lines := strings.Split(strings.TrimSpace(s.pod.weir.Log.String()), "\n")
	last := lines[len(lines)-1]
	s.pod.t.Log(last)
	return strings.Contains(last, s.safeLevel)
}

// complete takes all steps, and fails the test unless they end with deleting the claim.
func (s scaleDown) complete() {
	s.pod.must(s.wait())
	if !s.removePod() {
		s.pod.t.Fatalf("the last line does not have the level %s", s.safeLevel)
	}
	s.pod.must(os.RemoveAll(s.pod.volumes[s.claim]))
}

func testScaleDown(t *testing.T, img *image) {
	s := readScaleDown(t, img)
	s.pod.start()
	s.pod.push("event", 50)
	s.complete()
	s.pod.wantBalance(50)
}

// The endpoint fails after the wait has succeeded, and the application has not quite stopped.
func testScaleDownInAnOutage(t *testing.T, img *image) {
	s := readScaleDown(t, img)
	p := s.pod
	p.start("WEIR_DELIVER_BEFORE_EXIT=300ms")
	p.push("before", 20)
	p.must(s.wait())
	p.failAndPush("outage", 30)
	err := s.wait("--timeout", "100ms")
	if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != 1 {
		t.Errorf("in an outage, the wait ends with %v", err)
	}
	if s.removePod() {
		t.Fatal("the last line permits deleting a claim with undelivered records")
	}
	p.wantExit(0, "records_remaining=30 dead_letters=0")

	p.status.Store(http.StatusOK)
	p.start()
	s.complete()
	p.wantBalance(50)
}
