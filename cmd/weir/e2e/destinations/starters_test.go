//go:build servers

package destinations

import (
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
	"github.com/weir-agent/weir/internal/test/clickhousetest"
	"github.com/weir-agent/weir/internal/test/kafkatest"
	"github.com/weir-agent/weir/internal/test/mysqltest"
	"github.com/weir-agent/weir/internal/test/natstest"
	"github.com/weir-agent/weir/internal/test/pgtest"
	"github.com/weir-agent/weir/internal/test/s3test"
)

// starterServer is a real server for a starter.
type starterServer struct {
	args   []string            // of config init
	login  string              // settings that take the place of the starter's commented login
	exec   func(sql ...string) // runs the statement in the starter's comments; nil if it has none
	stored func() string
}

func starterURL(url string) []string { return []string{"--sink-url", url} }

func passwordSetting(file string) string { return fmt.Sprintf("password_file = %q", file) }

var starterServers = map[string]func(t *testing.T) starterServer{
	"postgres": func(t *testing.T) starterServer {
		s := pgtest.Start(t, "")
		stored := func() string { return pairLines(s.Stored()) }
		return starterServer{starterURL(s.URL("weir")), passwordSetting(pgtest.PasswordFile(t)), s.Exec, stored}
	},
	"mysql": func(t *testing.T) starterServer {
		s := mysqltest.Start(t)
		stored := func() string { return pairLines(s.Stored()) }
		return starterServer{starterURL(s.URL("weir")), passwordSetting(mysqltest.PasswordFile(t)), s.Exec, stored}
	},
	"clickhouse": func(t *testing.T) starterServer {
		s := clickhousetest.Start(t, "")
		stored := func() string { return pairLines(s.Stored()) }
		return starterServer{starterURL(s.URL("weir")), passwordSetting(clickhousetest.PasswordFile(t)), s.Exec, stored}
	},
	"kafka": func(t *testing.T) starterServer {
		s := kafkatest.Start(t, kafkatest.Config{})
		s.AddTopic("orders", 1)
		stored := func() string { return pairLines(s.Stored("orders")) }
		return starterServer{args: starterURL("kafka://" + s.Address + "/orders"), stored: stored}
	},
	"nats": func(t *testing.T) starterServer {
		s := natstest.Start(t, "")
		js := natstest.Connect(t, s.URL())
		natstest.AddStream(t, js, jetstream.StreamConfig{Name: "S", Subjects: []string{"events"}})
		stored := func() string { return pairLines(natstest.Stored(t, js, "S")) }
		return starterServer{args: starterURL(s.URL()), stored: stored}
	},
	"s3": func(t *testing.T) starterServer {
		s := s3test.Start(t)
		s.MakeBucket("archive")
		return starterServer{
			args:  []string{"--sink", "s3", "--sink-url", s.URL() + "/archive/orders?region=" + s3test.Region},
			login: fmt.Sprintf("access_key = %q\nsecret_key_file = %q", s3test.AccessKey, s3test.SecretFile(t)),
			stored: func() string {
				objects := s.Objects("archive")
				if len(objects) != 1 {
					t.Fatalf("%d objects, want one for all events", len(objects))
				}
				return pairLines(s3test.Records(t, objects[0]))
			},
		}
	},
	"otlp": func(t *testing.T) starterServer {
		settings, query := pairCollector("")(t)
		return starterServer{
			args:   append(starterURL(urlIn(settings)), "--sink", "otlp"),
			login:  pairTime, // the query finds an event by its customer and its time
			stored: func() string { return query(true) },
		}
	},
	"weida": func(t *testing.T) starterServer {
		settings, query := pairHub(t)
		return starterServer{args: starterURL(urlIn(settings)), stored: func() string { return query(true) }}
	},
	"file": func(t *testing.T) starterServer {
		path := filepath.Join(t.TempDir(), "events.jsonl")
		return starterServer{args: starterURL("file://" + path), stored: func() string { return pairRead(path) }}
	},
}

func urlIn(settings string) string { return strings.Split(settings, "'")[1] }

func TestEachStarterDeliversToItsServer(t *testing.T) {
	table := regexp.MustCompile(`(?s)CREATE TABLE.*?;`)
	login := regexp.MustCompile(`(?m)^#(password|secret_key|token)_file.*`)
	for name, start := range starterServers {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := start(t)
			dir, file := filepath.Join(t.TempDir(), "data"), filepath.Join(t.TempDir(), "weir.toml")
			if out, err := weirtest.Run(t, dir, append([]string{"config", "init", file}, server.args...)...); err != nil {
				t.Fatalf("config init: %v\n%s", err, out)
			}
			text := pairRead(file)
			if server.exec != nil {
				server.exec(strings.NewReplacer("#", "", ";", "").Replace(table.FindString(text)))
			}
			weirtest.WriteFile(t, file, login.ReplaceAllLiteralString(text, server.login))

			p := weirtest.Start(t, dir, "--config", file)
			events := []string{"first-event", "second-event"}
			for _, event := range events {
				at := pairFrom.Add(time.Minute).Format(time.RFC3339)
				weirtest.PushText(t, dir, fmt.Sprintf(`{"customer":"cart","at":%q,"text":%q}`, at, event))
			}
			if out, err := weirtest.Run(t, dir, "drain", "wait", "--strict", "--timeout", "2m"); err != nil {
				t.Fatalf("drain wait: %v\n%s\n%s", err, out, p.Log)
			}
			p.Await("both events at the server", func() bool {
				stored := server.stored()
				return strings.Contains(stored, events[0]) && strings.Contains(stored, events[1])
			})
		})
	}
}
