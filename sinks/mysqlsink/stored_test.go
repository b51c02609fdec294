//go:build !nomysql

package mysqlsink

import (
	"fmt"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/weir-agent/weir/internal/test/mysqltest"
	"github.com/weir-agent/weir/sinks"
	"github.com/weir-agent/weir/sinks/sinktest"
)

var storedArgs = []string{
	"--max-allowed-packet=64M", "--character-set-server=utf8mb4", "--innodb-file-per-table=0",
	"--innodb-data-file-path=ibdata1:12M:autoextend:max:76M",
}

func TestDeliveredIsStoredInMariaDB(t *testing.T) {
	testDeliveredIsStored(t, mysqltest.Start(t, storedArgs...), "delivered")
}

func TestDeliveredIsStoredInMySQL(t *testing.T) {
	testDeliveredIsStored(t, mysqltest.StartMySQL(t, storedArgs...), "reject i")
}

// longNumber is the verdict for a number that a float64 cannot hold, in a json column.
func testDeliveredIsStored(t *testing.T, server *mysqltest.Server, longNumber string) {
	proxy := sinktest.NewProxy(t, "tcp", server.Address)
	open := func(t *testing.T, column string, o Options) *Sink {
		server.Exec("DROP TABLE IF EXISTS weir_records",
			"CREATE TABLE weir_records (record_id varchar(71) PRIMARY KEY, payload "+column+")")
		o.URL, o.PasswordFile = "mysql://weir@"+proxy.Address+"/weir", mysqltest.PasswordFile(t)
		return sinktest.Open(t, New, o)
	}
	short := func(p string) bool { return utf8.ValidString(p) && utf8.RuneCountInString(p) <= 3 }
	for _, tc := range []struct {
		charset, column, kind string
		fits                  func(string) bool
	}{
		{"gbk", "longblob", TypeBlob, nil},
		{"gbk", "longtext", TypeText, utf8.ValidString},
		{"latin1", "longtext", TypeText, utf8.ValidString},
		{"sjis", "binary(2)", TypeBlob, func(p string) bool { return len(p) == 2 }},
		{"big5", "varchar(3)", TypeText, short},
		{"utf8mb3", "char(3)", TypeText, func(p string) bool { return short(p) && !strings.HasSuffix(p, " ") }},
	} {
		t.Run(tc.charset+" "+tc.column, func(t *testing.T) {
			server.Exec("SET GLOBAL init_connect = 'SET NAMES " + tc.charset + "'")
			sinktest.WantIntact(t, open(t, tc.column, Options{PayloadType: tc.kind}), server.Stored, tc.fits,
				"abc ", "abc\n")
		})
	}
	t.Run("refused on connecting", func(t *testing.T) {
		for _, tc := range []struct {
			column       string
			flush        int
			opts         Options
			want, reason string
		}{
			{"blob", 0, Options{}, "hold", "SET GLOBAL innodb_flush_log_at_trx_commit = 1"},
			{"blob", 0, Options{AcceptLoss: true}, "delivered", ""},
			{"blob", 2, Options{}, "delivered", ""},
			{"double", 1, Options{PayloadType: TypeText}, "hold", "converts values"},
			{"text CHARACTER SET utf16", 1, Options{}, "hold", `set payload_type = "text"`},
			{"json", 1, Options{PayloadType: TypeJSON}, longNumber, ""},
		} {
			server.Exec(fmt.Sprint("SET GLOBAL innodb_flush_log_at_trx_commit = ", tc.flush))
			out := open(t, tc.column, tc.opts).Deliver(t.Context(), sinktest.BatchOf("123456789012345678901234567890"))
			if verdicts(out) != tc.want || !strings.Contains(out[0].Reason, tc.reason) ||
				out[0].Unsent != (tc.want == "hold") {
				t.Errorf("%+v: %+v", tc, out)
			}
		}
	})
	t.Run("slow link", func(t *testing.T) {
		sinktest.WantPatience(t, proxy, func(d time.Duration) sinks.Sink {
			return open(t, "longblob", Options{Timeout: d})
		}, server.Stored)
	})
	t.Run("lost answers and a crash", func(t *testing.T) {
		crash := func() { server.Kill(); server.Restart() }
		sinktest.WantStoredAfterLostAnswers(t, open(t, "blob", Options{}), proxy, crash, server.Stored)
	})
	t.Run("full", func(t *testing.T) {
		sinktest.Long(t)
		sinktest.WantStoredWhenFull(t, open(t, "longblob", Options{}), 256<<10, func() []sinktest.Stored {
			server.StopSignal = syscall.SIGKILL
			server.Stop() // InnoDB aborts if a rollback finds no space, and needs room to recover
			full := server.Command
			server.Command = func() *exec.Cmd {
				cmd := full()
				cmd.Args = append(cmd.Args, "--innodb-data-file-path=ibdata1:12M:autoextend")
				return cmd
			}
			server.Restart()
			return server.Stored()
		})
	})
}
