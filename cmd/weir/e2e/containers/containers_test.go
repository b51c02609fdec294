//go:build servers

package containers

import (
	"bytes"
	"cmp"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/receivertest"
	"github.com/weir-agent/weir/internal/test/testaddr"
	"github.com/weir-agent/weir/internal/test/testtier"
	"github.com/weir-agent/weir/sinks/sinktest"
)

const deploy = "../../../../deploy/"

func TestManifestsMatchTheSchema(t *testing.T) {
	testtier.Full(t)
	t.Parallel()
	python := receivertest.Cached(t, "senders/bin/python")
	manifests, _ := filepath.Glob(deploy + "kubernetes/*.yaml") // the pattern is valid
	out, err := exec.Command(filepath.Join(filepath.Dir(python), "kubernetes-validate"),
		append([]string{"--strict", "-k", "1.29"}, manifests...)...).CombinedOutput()
	if err != nil || bytes.Count(out, []byte("passed for")) != 10 {
		t.Errorf("%v\n%s", err, out)
	}
}

type container struct {
	Name     string
	Command  []string
	Security struct {
		User int `yaml:"runAsUser"`
	} `yaml:"securityContext"`
	Mounts []struct {
		Name     string
		Path     string `yaml:"mountPath"`
		ReadOnly bool   `yaml:"readOnly"`
	} `yaml:"volumeMounts"`
	Env       []struct{ Name, Value string }
	Startup   probe `yaml:"startupProbe"`
	Liveness  probe `yaml:"livenessProbe"`
	Readiness probe `yaml:"readinessProbe"`
}

type probe struct {
	Get struct{ Path string } `yaml:"httpGet"`
}

type metadata struct{ Name string }

// example is what the documents of a manifest or a Compose file say about weir, merged.
type example struct {
	Kind     string   // of the last document
	Metadata metadata // of the last document
	Data     map[string]string
	Spec     struct {
		Claims    []struct{ Metadata metadata } `yaml:"volumeClaimTemplates"`
		Retention struct {
			WhenScaled string `yaml:"whenScaled"`
		} `yaml:"persistentVolumeClaimRetentionPolicy"`
		Template struct {
			Spec struct {
				Grace    int `yaml:"terminationGracePeriodSeconds"`
				Security struct {
					FSGroup int `yaml:"fsGroup"`
				} `yaml:"securityContext"`
				Volumes []struct {
					Name      string
					ConfigMap *struct{} `yaml:"configMap"`
				}
				Containers []container
				Init       []container `yaml:"initContainers"`
			}
		}
	}
	Services map[string]struct {
		Environment map[string]string
		Grace       time.Duration `yaml:"stop_grace_period"`
	}
}

// container returns weir's container, which is empty in a Compose file.
func (e example) container() container {
	return slices.Concat(e.Spec.Template.Spec.Init, e.Spec.Template.Spec.Containers, []container{{}})[0]
}

// env returns weir's environment. A variable from a Secret or a field is "secret".
func (e example) env(t *testing.T) (env []string) {
	for name, value := range e.Services["weir"].Environment {
		env = append(env, name+"="+value)
	}
	for _, v := range e.container().Env {
		if v.Name == "WEIR_CONFIG" {
			v.Value = sinktest.File(t, e.Data[filepath.Base(v.Value)])
		}
		env = append(env, v.Name+"="+cmp.Or(v.Value, "secret"))
	}
	return env
}

// Each example for OTLP is valid as it stands. Moved to loopback, it passes its probes, takes a request, and
// delivers that when it is stopped.
func TestContainersDeliverBeforeExit(t *testing.T) {
	for file, host := range map[string]string{
		"kubernetes/daemonset.yaml": "10.0.0.1", "compose/compose.yaml": "weir",
	} {
		t.Run(filepath.Base(file), func(t *testing.T) {
			t.Parallel()
			to, volume := receivertest.Collector(t), t.TempDir()
			if err := os.Chmod(volume, 0o777); err != nil { // like an emptyDir
				t.Fatal(err)
			}
			grpc, web, admin := testaddr.Reserve(t), testaddr.Reserve(t), testaddr.Reserve(t)
			e := readExample(t, file, "0.0.0.0:4317", grpc, "0.0.0.0:4318", web,
				"0.0.0.0:9185", admin, "https://collector.example.com:4317", "http://"+to.Address,
				"/data/", volume+"/")
			w := launchtest.NewWeir(t, filepath.Join(volume, "weir"), "WEIR_DRAIN_LINGER=1m")
			check := w.Command("config", "check")
			check.Env = append(check.Env, readExample(t, file).env(t)...)
			if out, err := check.CombinedOutput(); err != nil {
				t.Fatalf("%v\n%s", err, out)
			}
			w.Env, w.Args = append(w.Env, e.env(t)...), []string{"--admin", admin}
			own := e.container()
			w.Start()
			if out, err := w.Command("health").CombinedOutput(); err != nil {
				t.Errorf("%v\n%s", err, out)
			}
			for _, p := range []probe{own.Startup, own.Liveness, own.Readiness} {
				want200(t, http.MethodGet, "http://"+admin+p.Get.Path, "10.0.0.1", "")
			}
			want200(t, http.MethodPost, "http://"+web+"/v1/logs", host, to.Record(7))
			grace := max(time.Duration(e.Spec.Template.Spec.Grace)*time.Second, e.Services["weir"].Grace)
			if needed := setTime(t, w, "deliver_before_exit") + setTime(t, w, "shutdown_timeout"); needed >= grace {
				t.Errorf("weir may need %v to stop, and gets %v", needed, grace)
			}
			if code, got := w.Stop(), to.Stored(); code != 0 || !slices.Equal(got, []int{7}) {
				t.Errorf("exit status %d, delivered %v\n%s", code, got, w.Log)
			}
		})
	}
}

func readExample(t *testing.T, file string, replace ...string) (e example) {
	text, err := os.ReadFile(deploy + file)
	documents := yaml.NewDecoder(strings.NewReader(strings.NewReplacer(replace...).Replace(string(text))))
	for err == nil {
		err = documents.Decode(&e)
	}
	if err != io.EOF {
		t.Fatal(err)
	}
	return e
}

func want200(t *testing.T, method, url, host, body string) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), method, url, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	r.Host, r.Header = host, http.Header{"Content-Type": {"application/json"}, "Authorization": {"Bearer secret"}}
	resp, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	if resp.Body.Close(); resp.StatusCode != http.StatusOK {
		t.Errorf("%s: %s", url, resp.Status)
	}
}

// setTime returns the duration that w has for a key.
func setTime(t *testing.T, w *launchtest.Weir, key string) time.Duration {
	out, _ := w.Command("config", "show").Output()
	for line := range strings.Lines(string(out)) {
		if parts := strings.Split(line, `"`); strings.HasPrefix(line, key) && len(parts) > 1 {
			if d, err := time.ParseDuration(parts[1]); err == nil {
				return d
			}
		}
	}
	t.Fatalf("%s is not in\n%s", key, out)
	return 0
}
