package receivertest

import (
	"fmt"
	"net"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/weir-agent/weir/sinks/sinktest"
)

const (
	clickHouseConfig = `<yandex>
<logger><level>warning</level><console>1</console></logger>
<listen_host>127.0.0.1</listen_host>
<http_port>%s</http_port>
<path>%s/</path>
<tmp_path>%s/</tmp_path>
<mark_cache_size>100000000</mark_cache_size>
<users_config>users.xml</users_config>
<default_profile>default</default_profile>
<default_database>default</default_database>
</yandex>
`
	clickHouseUsers = `<yandex>
<profiles><default/></profiles>
<quotas><default/></quotas>
<users><default>
<password/><networks><ip>127.0.0.1</ip></networks><profile>default</profile><quota>default</quota>
</default></users>
</yandex>
`
)

// ClickHouse runs ClickHouse, which gets one atomic INSERT per batch. It returns 500 if a record
// does not match the table, and 404 if the table is missing. It stores duplicates.
func ClickHouse(t testing.TB) *Receiver {
	t.Helper()
	program := sinktest.Program(t, "clickhouse-server", install)
	r := newReceiver(t)
	_, port, err := net.SplitHostPort(r.Address)
	if err != nil {
		t.Fatal(err)
	}
	data, temporary := filepath.Join(r.dir, "data"), filepath.Join(r.dir, "temporary")
	config := r.write("config.xml", fmt.Sprintf(clickHouseConfig, port, data, temporary))
	r.write("users.xml", clickHouseUsers)
	r.Command = func() *exec.Cmd { return exec.Command(program, "--config-file="+config) }
	query := func(text string) string { return r.request("POST", "/", text) }
	r.Record = func(n int) string { return fmt.Sprintf(`{"n":%d}`, n) }
	r.Bad = func(n int) string { return fmt.Sprintf(`{"n":"number %d"}`, n) }
	r.Break = func() { query("RENAME TABLE records TO later") }
	r.Mend = func() { query("RENAME TABLE later TO records") }
	r.Stored = func() []int {
		return numbers(t, []byte(query("SELECT n FROM records")), func(n int) int { return n })
	}
	r.Start(t)
	query("CREATE TABLE records (n UInt64) ENGINE = MergeTree ORDER BY n")
	return r
}
