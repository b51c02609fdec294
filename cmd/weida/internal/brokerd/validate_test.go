package brokerd

import (
	"strings"
	"testing"
)

// validConfig has a queue /q with the dead-letter queue /dead.
const validConfig = `[broker]
data_dir = "data"
listen = ["127.0.0.1:0"]
[trust]
anybody = true
[[queue]]
path = "/q"
max_attempts = 3
dead_letter = "/dead"
[[queue]]
path = "/dead"
`

// Each error names the file, the line, the key and the problem.
func TestConfigErrors(t *testing.T) {
	for name, c := range map[string]struct{ old, text, want string }{
		"valid":    {},
		"not TOML": {`anybody = true`, `anybody = `, `:5: `},
		"unknown key": {
			`anybody = true`, "anybody = true\nnobody = true",
			`:6: trust.nobody: unknown key`,
		},
		"no directory": {`"data"`, `""`, `:2: broker.data_dir: is empty`},
		"no address and no socket": {
			`listen = ["127.0.0.1:0"]`, "listen = []\nsocket = \"none\"",
			`:3: broker.listen: is empty, and there is no broker.socket`,
		},
		"no port": {`"127.0.0.1:0"`, `"127.0.0.1"`, `:3: broker.listen: "127.0.0.1" is not host:port`},
		"no connections": {
			`data_dir = "data"`, "data_dir = \"data\"\nmax_connections = 0",
			`:3: broker.max_connections: 0 is less than 1`,
		},
		"no connections per peer": {
			`data_dir = "data"`, "data_dir = \"data\"\nmax_connections_per_peer = 0",
			`:3: broker.max_connections_per_peer: 0 is less than 1`,
		},
		"idle timeout too short": {
			`data_dir = "data"`, "data_dir = \"data\"\nidle_timeout = \"1ms\"",
			`:3: broker.idle_timeout: 1ms is less than 1s`,
		},
		"not a duration": {
			`data_dir = "data"`, "data_dir = \"data\"\nidle_timeout = \"soon\"",
			`:3: broker.idle_timeout: "soon" is not a duration`,
		},
		"not a size": {
			`data_dir = "data"`, "data_dir = \"data\"\nmin_free_bytes = \"some\"",
			`:3: broker.min_free_bytes: "some" is not a size`,
		},
		"negative free space": {
			`data_dir = "data"`, "data_dir = \"data\"\nmin_free_bytes = -1",
			`:3: broker.min_free_bytes: -1B is negative`,
		},
		"zero shutdown timeout": {
			`data_dir = "data"`, "data_dir = \"data\"\nshutdown_timeout = \"0s\"",
			`:3: broker.shutdown_timeout: 0s is less than 1ms`,
		},
		"no trusted clients": {`anybody = true`, ``, `:4: trust: specify who can connect`},
		"anybody with clients": {
			`anybody = true`, "anybody = true\nclients = [\"x\"]",
			`:5: trust.anybody: allows all clients`,
		},
		"not a fingerprint":    {`anybody = true`, `clients = ["x"]`, `:4: trust: clients: "x": `},
		"no such file":         {`anybody = true`, `ca_file = "/nowhere/ca.pem"`, `:4: trust: `},
		"path without a slash": {`path = "/q"`, `path = "q"`, `:7: queue[0].path: invalid endpoint path`},
		"path too long": {
			`path = "/q"`, `path = "/` + strings.Repeat("q", maxDirName) + `"`,
			`:7: queue[0].path: is too long`,
		},
		"path twice": {`path = "/q"`, `path = "/dead"`, `:11: queue[1].path: /dead is defined twice`},
		"durability": {
			`path = "/q"`, "path = \"/q\"\ndurability = \"some\"",
			`:8: queue[0].durability: "some" is not one of`,
		},
		"too small": {
			`path = "/q"`, "path = \"/q\"\nmax_bytes = 4095",
			`:8: queue[0].max_bytes: 4095B is less than 4KiB`,
		},
		"unsettled": {
			`path = "/q"`, "path = \"/q\"\nmax_unsettled = -1",
			`:8: queue[0].max_unsettled: -1 is negative`,
		},
		"known ids": {
			`path = "/q"`, "path = \"/q\"\nknown_ids = -2",
			`:8: queue[0].known_ids: -2 is less than -1`,
		},
		"disk": {
			`path = "/q"`, "path = \"/q\"\nmax_disk_bytes = \"64MiB\"\nmax_bytes = \"64MiB\"",
			`:8: queue[0].max_disk_bytes: must be at least 6 times`,
		},
		"max_attempts alone": {`dead_letter = "/dead"`, ``, `:8: queue[0].max_attempts: needs dead_letter`},
		"dead_letter alone":  {`max_attempts = 3`, ``, `:9: queue[0].dead_letter: needs max_attempts`},
		"dead letters to itself": {
			`dead_letter = "/dead"`, `dead_letter = "/q"`,
			`:9: queue[0].dead_letter: "/q" is not another queue`,
		},
		"unknown dead_letter": {
			`dead_letter = "/dead"`, `dead_letter = "/n"`,
			`:9: queue[0].dead_letter: "/n" is not another queue`,
		},
		"level":  {`[broker]`, "[log]\nlevel = \"loud\"\n[broker]", `:2: log.level: "loud" is not one of`},
		"format": {`[broker]`, "[log]\nformat = \"xml\"\n[broker]", `:2: log.format: "xml" is not one of`},
	} {
		t.Run(name, func(t *testing.T) {
			if c.old != "" && strings.Count(validConfig, c.old) != 1 {
				t.Fatalf("%q occurs %d times, want once", c.old, strings.Count(validConfig, c.old))
			}
			_, err := load(t, strings.Replace(validConfig, c.old, c.text, 1))
			switch {
			case c.want == "" && err != nil:
				t.Errorf("got %v", err)
			case c.want != "" && (err == nil || !strings.Contains(err.Error(), "b.toml"+c.want)):
				t.Errorf("got %v\nwant %s", err, c.want)
			}
		})
	}
}

func TestConfigRequiresQueue(t *testing.T) {
	if _, err := load(t, "[trust]\nanybody = true\n"); err == nil ||
		!strings.HasPrefix(err.Error(), "queue: none configured") {
		t.Errorf("got %v", err)
	}
}
