//go:build servers && faults && linux

package destinations

import (
	"context"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	weir "github.com/weir-agent/weir/clients/go"
	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
	"github.com/weir-agent/weir/internal/test/disktest"
	"github.com/weir-agent/weir/internal/test/launch"
	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/natstest"
	"github.com/weir-agent/weir/internal/test/pgtest"
	"github.com/weir-agent/weir/internal/test/seedtest"
	"github.com/weir-agent/weir/internal/test/testaddr"
	"github.com/weir-agent/weir/internal/test/vfstest"
	"github.com/weir-agent/weir/sinks/sinktest"
)

var (
	onceEvents = flag.Int("once.events", 15_000, "how many events TestStoredOnce sends")
	onceKills  = flag.Int("once.kills", 40, "how many processes it kills")
	// With the arguments NAME and COUNT, such a program resumes under NAME, sends "NAME n" for each n
	// up to COUNT that weir lacks, and exits with status 0 once all are acked.
	oncePrograms = flag.String("once.programs", "", "more producers, as NAME=COMMAND separated by semicolons")
)

// application is a producer that gets killed, and is started again until it has finished.
type application struct {
	name    string
	command func(count int) *exec.Cmd // sends the events up to count
	running *launch.Process
}

func (a *application) start(t *testing.T, socket string, count int) {
	if a.running != nil {
		select {
		case <-a.running.Exited():
		default:
			return
		}
	}
	cmd := a.command(count)
	cmd.Env = append(os.Environ(), "WEIR_SOCKET="+socket)
	a.running = launchtest.Start(t, cmd).Process
}

// pusher runs weir push under a name, with that many records in each push.
func pusher(t *testing.T, name, batch string) *application {
	return &application{name: name, command: func(count int) *exec.Cmd {
		var lines strings.Builder
		for n := range count {
			fmt.Fprintln(&lines, name, n+1)
		}
		cmd := exec.Command(weirtest.Binary(t), "push", "--name", name, "--batch", batch, "--wait", "1m")
		cmd.Stdin = strings.NewReader(lines.String())
		return cmd
	}}
}

func applications(t *testing.T) []*application {
	all := []*application{pusher(t, "push", "20"), pusher(t, "bulk", "500")}
	for program := range strings.SplitSeq(*oncePrograms, ";") {
		if name, command, ok := strings.Cut(strings.TrimSpace(program), "="); ok {
			words := strings.Fields(command)
			all = append(all, &application{name: name, command: func(count int) *exec.Cmd {
				return exec.Command(words[0], append(words[1:len(words):len(words)], name, fmt.Sprint(count))...)
			}})
		}
	}
	return all
}

// poweredDisk is a data directory whose power can be cut.
type poweredDisk struct {
	at   string
	disk *disktest.Disk
}

// mount replaces the disk with a new one that durably holds image, which may be nil.
func (d *poweredDisk) mount(t *testing.T, image *vfstest.Disk) {
	var err error
	if d.disk != nil {
		err = d.disk.Close()
	}
	if err == nil {
		d.disk, err = disktest.Mount(t.TempDir(), d.at, disktest.Options{Record: true})
	}
	if err == nil && image != nil {
		err = disktest.Save(image, d.at)
	}
	if err == nil {
		err = filepath.WalkDir(d.at, func(path string, _ fs.DirEntry, err error) error {
			if err != nil {
				return err
			}
			f, err := os.Open(path)
			if err != nil {
				return err
			}
			defer f.Close()
			return f.Sync()
		})
	}
	if err != nil {
		t.Fatal(err)
	}
}

// TestStoredOnce kills producers, weir and the servers at random moments, and cuts weir's power. No
// producer has retry code. Counted by the producers' own numbers, each destination has each event once.
func TestStoredOnce(t *testing.T) {
	launchtest.Missing(t, disktest.Available())
	rng := seedtest.Rand(t)

	db, nats := pgtest.Start(t, ""), natstest.Start(t, "")
	db.Exec("CREATE TABLE weir_records (record_id text PRIMARY KEY, payload text NOT NULL)")
	js := natstest.Connect(t, nats.URL())
	natstest.AddStream(t, js, jetstream.StreamConfig{Name: "S", Subjects: []string{"s"}, Duplicates: 24 * time.Hour})
	weida, brokerDir, listen := launchtest.Build(t, "cmd/weida"), t.TempDir(), testaddr.Reserve(t)
	var broker *launchtest.Process
	var queue string
	startBroker := func() {
		cmd := exec.Command(weida, "broker", "run", "--queue", "/q", "--anybody", "--admin", "", "--listen", listen)
		cmd.Dir = brokerDir
		broker = launchtest.Start(t, cmd)
		queue = "weida+unix://" + broker.AwaitLine(broker.Out, "weida+unix://")
	}
	startBroker()

	disk := poweredDisk{at: t.TempDir()}
	disk.mount(t, nil)
	t.Cleanup(func() { disk.disk.Close() })
	dir, config := filepath.Join(disk.at, "data"), filepath.Join(t.TempDir(), "weir.toml")
	weirtest.WriteFile(t, config, weirtest.SinkDrain+fmt.Sprintf(`[wab]
segment_bytes = "256KiB"
[[sink]]
type = "file"
[sink.file]
format = "lines"
[[sink]]
type = "postgres"
[sink.postgres]
url = %q
password_file = %q
payload_type = "text"
[[sink]]
type = "nats"
[sink.nats]
url = %q
subject = "s"
[[sink]]
type = "weida"
[sink.weida]
url = %q
`, db.URL("weir"), pgtest.PasswordFile(t), nats.URL(), queue))
	w := launchtest.NewWeir(t, dir)
	w.Args = append(w.Args, "--config", config)
	w.Start()

	// The producer without a name lives through everything.
	apps := applications(t)
	each := *onceEvents / (len(apps) + 1)
	unnamed := weir.NewProducer(weir.ProducerOptions{
		Path: w.Socket, BatchRecords: 10, Queue: each, MaxBackoff: 20 * time.Millisecond, Resend: -1,
	})
	var sending sync.WaitGroup
	kills := map[string]int{}
	for round, sent := 1, 0; round <= *onceKills; round++ {
		count := each * round / *onceKills
		for _, a := range apps {
			a.start(t, w.Socket, count)
		}
		pause, stop := context.WithTimeout(t.Context(), time.Duration(rng.IntN(120_000))*time.Microsecond)
		sending.Go(func() {
			deadline, _ := pause.Deadline()
			for ; sent < count; sent++ { // spread over the pause, so that some are in flight when it ends
				if sent%20 == 0 {
					<-time.After(time.Until(deadline) / time.Duration((count-sent)/20+1))
				}
				_ = unnamed.Send(t.Context(), fmt.Append(nil, "unnamed ", sent+1), func(weir.Outcome) {})
			}
		})
		<-pause.Done()
		stop()
		victim := []string{
			"weir", "producer", "power", "weir", "producer", "server", "weir", "producer", "weir", "producer",
		}[round%10]
		switch kills[victim]++; victim {
		case "producer":
			_ = apps[rng.IntN(len(apps))].running.Kill() // it may have finished
		case "server":
			[]func(){
				func() { db.Kill(); db.Restart() }, func() { nats.Kill(); nats.Run() },
				func() { broker.Kill(); startBroker() },
			}[kills[victim]%3]()
		case "power":
			w.Kill()
			disk.mount(t, disk.disk.Image(vfstest.Choice{Keep: vfstest.KeepSome, Seed: rng.Uint64(), Garbage: true}))
			w.Start()
		default:
			w.Kill()
			w.Start()
		}
		sending.Wait()
	}
	for _, a := range apps {
		_ = a.running.Kill()
		a.start(t, w.Socket, each)
		if err := a.running.Wait(); err != nil {
			t.Fatalf("%s: %v\n%s", a.name, err, a.running.Log)
		}
	}
	if err := unnamed.Close(t.Context()); err != nil {
		t.Fatal(err)
	}
	w.AwaitProgress("every sink to finish", 100*time.Millisecond, func(s launch.Status) bool {
		return s.Backlog == 0 && s.Dead.Records == 0
	})
	w.Stop()

	payloads := func(stored []sinktest.Stored) (text string) {
		var lines strings.Builder
		for _, r := range stored {
			fmt.Fprintln(&lines, r.Payload)
		}
		return lines.String()
	}
	file, err := os.ReadFile(filepath.Join(dir, "delivered.jsonl"))
	if err != nil {
		t.Fatal(err)
	}
	// The marker is last in the queue, so the consumer has seen everything before it.
	mark := exec.Command(weida, "request", queue)
	mark.Stdin = strings.NewReader("end")
	if out, err := mark.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	sub := launchtest.Start(t, exec.Command(weida, "sub", queue, "--queue"))
	consumed := "" // it may take any time, as long as it grows
	for lines := 0; !strings.Contains(consumed, "end\n") || lines <= each*(len(apps)+1); {
		want := lines + max(1, min(10_000, each*(len(apps)+1)-lines))
		sub.Await("more messages", func() bool {
			text := sub.Out.String()
			lines, consumed = lines+strings.Count(text[len(consumed):], "\n"), text
			return lines >= want
		})
	}
	t.Logf("%d events from %d producers; kills: %v", each*(len(apps)+1), len(apps)+1, kills)
	for destination, text := range map[string]string{
		"file": string(file), "PostgreSQL": payloads(db.Stored()), "NATS": payloads(natstest.Stored(t, js, "S")),
		"weida": strings.Replace(consumed, "end\n", "", 1),
	} {
		copies, lost, twice := map[string]int{}, 0, 0
		for line := range strings.Lines(text) {
			copies[line]++
		}
		for _, a := range append(apps, &application{name: "unnamed"}) {
			for n := range each {
				event := fmt.Sprintln(a.name, n+1)
				if copies[event] != 1 && lost+twice == 0 {
					t.Errorf("%s has %q %d times", destination, event, copies[event])
				}
				lost, twice = lost+max(0, 1-copies[event]), twice+max(0, copies[event]-1)
				delete(copies, event)
			}
		}
		if t.Logf("%-10s lost %d, twice %d, invented %d", destination, lost, twice, len(copies)); len(copies) > 0 {
			t.Fail()
		}
	}
}
