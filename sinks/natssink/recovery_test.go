//go:build !nonats

package natssink

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/weir-agent/weir/internal/test/natstest"
	"github.com/weir-agent/weir/sinks/internal/recoverytest"
	"github.com/weir-agent/weir/sinks/sinktest"
)

// accountsWith returns a server's configuration in which the user writer has the given permissions.
func accountsWith(permissions string) string {
	return fmt.Sprintf(`system_account: SYS
accounts {
	SYS { users [ { user: operator, password: %[1]q } ] }
	APP { jetstream: enabled, users [
		{ user: admin, password: %[1]q }
		{ user: writer, password: %[1]q, permissions: { %[2]s } }
	] }
}
`, password, permissions)
}

func TestRecovery(t *testing.T) {
	const everything = `publish: ">", subscribe: ">"`
	server := natstest.Start(t, accountsWith(everything))
	js := natstest.Connect(t, server.URL(), nats.UserInfo("admin", password))
	operator := natstest.Connect(t, server.URL(), nats.UserInfo("operator", password)).Conn()
	permit := func(t *testing.T, permissions string) {
		server.Configure(accountsWith(permissions))
		reload := "$SYS.REQ.SERVER." + operator.ConnectedServerId() + ".RELOAD"
		reply, err := operator.Request(reload, nil, sinktest.WaitTimeout)
		if err != nil || strings.Contains(string(reply.Data), `"error"`) {
			t.Fatalf("reload: %v, %+v", err, reply)
		}
	}
	addStream := func(t *testing.T, name string) string {
		natstest.AddStream(t, js, jetstream.StreamConfig{Name: name, Subjects: []string{"to." + name}})
		return name
	}
	faults := map[string]func(t *testing.T, f *recoverytest.Fixture){
		"permission withdrawn": func(t *testing.T, f *recoverytest.Fixture) {
			f.Break = func() { permit(t, fmt.Sprintf(`publish: { deny: "to.%s" }`, f.Target)) }
			f.Restore = func() { permit(t, everything) }
		},
		"stream created again": func(t *testing.T, f *recoverytest.Fixture) {
			f.Drops = true
			f.Break = func() {
				if err := js.DeleteStream(t.Context(), f.Target); err != nil {
					t.Fatal(err)
				}
			}
			f.Restore = func() { addStream(t, f.Target) }
		},
	}
	for name, fault := range faults {
		for _, targets := range []string{"one subject", "subject from a field"} {
			t.Run(name+"/"+targets, func(t *testing.T) {
				recoverytest.Run(t, func(t *testing.T) recoverytest.Fixture {
					f := recoverytest.Fixture{
						Target: addStream(t, recoverytest.Name()),
						Stored: func(stream string) []sinktest.Stored { return natstest.Stored(t, js, stream) },
					}
					o := Options{
						URL: server.URL(), Subject: "to." + f.Target,
						Username: "writer", PasswordFile: sinktest.File(t, password),
						AckTimeout: 3 * time.Second, // a stream that is being deleted may not answer
					}
					if targets != "one subject" {
						f.Other = addStream(t, recoverytest.Name())
						o.Subject = "to.{.to}"
					}
					f.Sink = sinktest.Open(t, New, o)
					fault(t, &f)
					return f
				})
			})
		}
	}
}
