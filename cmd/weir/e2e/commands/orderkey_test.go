package commands

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/weir-agent/weir/cmd/weir/internal/admin"
	"github.com/weir-agent/weir/internal/test/launch"
	"github.com/weir-agent/weir/internal/test/testtier"
)

const keyedSink = "[wab]\nretention = '1h'\n[drain]\norder_key = '{.order}'\n" + typedSink

// orderAPI is an endpoint for the steps of orders.
type orderAPI struct {
	*ownAPI

	mu      sync.Mutex
	answer  func(order string, step int) int
	arrived map[string][]int
}

func newOrderAPI(t *testing.T, answer func(order string, step int) int) *orderAPI {
	a := &orderAPI{ownAPI: newOwnAPI(t)}
	a.reset(answer)
	server := httptest.NewServer(a)
	t.Cleanup(server.Close)
	a.url = server.URL
	return a
}

func (a *orderAPI) reset(answer func(order string, step int) int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.answer = answer
	a.arrived = map[string][]int{}
}

func (a *orderAPI) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var event struct {
		Order string
		Step  int
	}
	if body, err := io.ReadAll(r.Body); err != nil || json.Unmarshal(body, &event) != nil {
		w.WriteHeader(http.StatusBadRequest)
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	status := a.answer(event.Order, event.Step)
	if status == http.StatusOK {
		a.arrived[event.Order] = append(a.arrived[event.Order], event.Step)
	}
	w.WriteHeader(status)
}

func (a *orderAPI) pushSteps(steps int, orders ...string) {
	var lines []string
	for _, order := range orders {
		for step := range steps {
			line, _ := json.Marshal(map[string]any{"order": order, "step": step})
			lines = append(lines, string(line))
		}
	}
	a.push(strings.Join(lines, "\n"))
}

func (a *orderAPI) stepsOf(order string) []int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Clone(a.arrived[order])
}

// wantInOrder allows a key to go back to an earlier step, as after a crash, but never to skip one.
func (a *orderAPI) wantInOrder(steps int, orders []string) {
	a.t.Helper()
	for _, order := range orders {
		next := 0
		for _, step := range a.stepsOf(order) {
			if step > next {
				a.t.Fatalf("order %s: the steps arrived as %v", order, a.stepsOf(order))
			}
			next = step + 1
		}
		if next != steps {
			a.t.Fatalf("order %s: the steps end with %v", order, a.stepsOf(order))
		}
	}
}

func everyTenthFails() func(string, int) int {
	requests := 0
	return func(string, int) int {
		requests++
		if requests%10 == 0 {
			return http.StatusInternalServerError
		}
		return http.StatusOK
	}
}

func TestKeysStayInOrderThroughAKillAReloadAndAReplay(t *testing.T) {
	t.Parallel()
	const steps = 10
	var orders []string
	for n := range testtier.Size(30, 300) {
		orders = append(orders, fmt.Sprint("order-", n))
	}
	a := newOrderAPI(t, everyTenthFails())
	a.startWith(keyedSink)
	a.pushSteps(steps, orders...)
	a.Kill()
	a.Start()
	a.configure(strings.Replace(keyedSink, "[drain]", "[drain]\nbatch_records = 50", 1))
	a.run("reload", 0)
	a.run("drain wait --timeout 5m", 0)
	a.Await("the parked records", func() bool { return a.status().DeadLetters.Records == 0 })
	a.wantInOrder(steps, orders)

	a.reset(everyTenthFails())
	a.run("replay --since 1h", 0)
	a.wantInOrder(steps, orders)
}

func (a *orderAPI) status() (st admin.Status) {
	if err := json.Unmarshal([]byte(outputOf(a.t, a.Command("status", "--json"), "")), &st); err != nil {
		a.t.Fatal(err)
	}
	return st
}

func TestAStuckKeyIsNamedAndContinuesAsAdvised(t *testing.T) {
	t.Parallel()
	const stuck = "bad\x1b[31m"
	a := newOrderAPI(t, func(order string, step int) int {
		if order == stuck && step == 0 {
			return http.StatusInternalServerError
		}
		return http.StatusOK
	})
	a.startWith(keyedSink)
	a.pushSteps(3, stuck)
	a.Await("a stuck key", func() bool {
		a.pushSteps(1, "other")
		keys := a.status().Sinks[0].OrderKeys
		return keys.Stuck == 1 && keys.Waiting == 2
	})
	if worst := a.status().Sinks[0].OrderKeys.Worst; len(worst) != 1 || worst[0].Status != 500 || worst[0].Waiting != 2 {
		t.Errorf("the stuck keys are %+v", worst)
	}
	a.want("drain wait --timeout 1ms", 1, "undelivered")
	shown := a.run("status --check=warn", 1)
	if !strings.Contains(shown, "1 order key is stuck, with 2 later records waiting") || strings.Contains(shown, "\x1b") {
		t.Errorf("the status is %q", shown)
	}
	advice := regexp.MustCompile(`weir (deadletter drop --yes \w+)`).FindStringSubmatch(shown)
	if advice == nil || len(a.stepsOf(stuck)) > 0 {
		t.Fatalf("the steps %v have arrived, and the status is %q", a.stepsOf(stuck), shown)
	}
	a.run(advice[1], 0)
	a.run("drain wait --timeout 5m", 0)
	if got := a.stepsOf(stuck); !slices.Equal(got, []int{1, 2}) {
		t.Errorf("after the drop, the steps arrived as %v", got)
	}
}

func TestAnOrderKeyThatCannotWorkIsReported(t *testing.T) {
	t.Parallel()
	a := newOrderAPI(t, func(string, int) int { return http.StatusOK })
	a.startWith(strings.Replace(keyedSink, "{.order}", "{.order_id}", 1))
	a.pushSteps(10, "one")
	a.run("drain wait --timeout 5m", 0)
	a.want("status --check=warn", 1, "No recent record has {.order_id} for order_key")
	a.want(`sink try {"order":"one"}`, 0, "missing {.order_id} for order_key")

	a.configure(strings.Replace(keyedSink, "[wab]", "[wab]\nshards = 2", 1))
	a.want("config check", 2, "set wab.shards = 1")
}

func TestAnOrderedSinkStillDeliversWhatSeveralShardsHave(t *testing.T) {
	t.Parallel()
	a := newOrderAPI(t, func(string, int) int { return http.StatusServiceUnavailable })
	unordered := regexp.MustCompile(`(?m)^(order_key|never_overtake).*`).ReplaceAllString(keyedSink, "")
	a.startWith(strings.Replace(unordered, "[wab]", "[wab]\nshards = 4", 1))
	orders := []string{"a", "b", "c", "d"}
	for _, order := range orders { // Each push has its own connection, and so its own shard.
		a.pushSteps(5, order)
	}
	a.Stop()
	a.reset(func(string, int) int { return http.StatusOK })
	a.startWith(keyedSink)
	a.run("drain wait --timeout 5m", 0)
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, order := range orders {
		if got := a.arrived[order]; len(got) != 5 || !slices.IsSorted(got) {
			t.Errorf("order %s has arrived as %v", order, got)
		}
	}
}

func TestAnEdgeHoldsItsRecordsUntilItsHubKeepsTheirOrder(t *testing.T) {
	t.Parallel()
	const source = "\n[source.weida]\nlisten = ['127.0.0.1:0']\nanybody = true\n"
	hub := newOrderAPI(t, func(string, int) int { return http.StatusOK })
	hub.startWith(regexp.MustCompile(`(?m)^order_key.*`).ReplaceAllString(keyedSink, "") + source)
	url := regexp.MustCompile(`weida://\S+`).FindString(hub.run("status", 0))
	edge := newOrderAPI(t, nil)
	edge.startWith("[drain]\norder_key = '{.order}'\n" + launch.EdgeSettings(url))
	edge.pushSteps(50, "one")
	edge.AwaitStatus("a hold", func(st launch.Status) bool { return st.Shards[0].Drain.State == "held" })
	edge.want("status", 0, `set drain.order_key = "{.order}"`)

	hub.configure(keyedSink + source)
	hub.run("reload", 0)
	edge.run("reload", 0)
	edge.run("drain wait --timeout 5m", 0)
	hub.run("drain wait --timeout 5m", 0)
	if out := edge.run("status", 0); strings.Contains(out, "cannot verify") {
		t.Error(out)
	}
	hub.mu.Lock()
	defer hub.mu.Unlock()
	if got := hub.arrived["one"]; len(got) != 50 || !slices.IsSorted(got) {
		t.Errorf("the steps have arrived as %v", got)
	}
}

func TestTheStatusSaysWhetherARequeueKeepsTheOrder(t *testing.T) {
	t.Parallel()
	for setting, continues := range map[string]bool{"": true, "never_overtake = true\n": false} {
		a := newOrderAPI(t, func(order string, step int) int {
			if order == "bad" && step == 0 {
				return http.StatusUnprocessableEntity
			}
			return http.StatusOK
		})
		a.startWith(strings.Replace(keyedSink, "[drain]\n", "[drain]\n"+setting, 1))
		a.pushSteps(2, "bad")
		a.Await("a dead letter", func() bool {
			a.pushSteps(1, "other")
			return a.status().DeadLetters.Final == 1
		})
		if shown := a.run("status --check=warn", 1); strings.Contains(shown, "arrives out of order") != continues {
			t.Errorf("%q: the status is %q", setting, shown)
		}
		a.Stop()
	}
}
