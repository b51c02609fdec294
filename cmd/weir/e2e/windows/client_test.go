//go:build wine && linux

package windows

import (
	"crypto/x509"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-agent/weir/cmd/weir/e2e/internal/weirtest"
	"github.com/weir-agent/weir/internal/test/certtest"
	"github.com/weir-agent/weir/internal/test/launchtest"
	"github.com/weir-agent/weir/internal/test/testaddr"
)

func TestTheClientReachesADaemonOverTLSAcrossRestarts(t *testing.T) {
	weirtest.Binary(t) // a build can take longer than the client waits for the daemon
	authority := certtest.Authority(t, "test")
	ca, _ := authority.Files(t)
	cert, key := certtest.Issue(t, authority, x509.Certificate{IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}}).Files(t)
	ownCert, ownKey := certtest.Issue(t, authority, x509.Certificate{DNSNames: []string{"laptop"}}).Files(t)
	for _, mode := range []string{"client", "producer"} {
		dir, address := filepath.Join(t.TempDir(), "data"), testaddr.Reserve(t)
		config := fmt.Sprintf("[listener.tls]\nlisten = %q\ncert_file = %q\nkey_file = %q\nca_file = %q\n", address, cert, key, ca)
		e := newEndpoint(t)
		cmd := app(t, mode, "weir+tls://"+address)
		cmd.Env = append(os.Environ(),
			"WEIR_TLS_CA="+inWine(ca), "WEIR_TLS_CERT="+inWine(ownCert), "WEIR_TLS_KEY="+inWine(ownKey))
		input, err := cmd.StdinPipe()
		must(t, err)
		p := launchtest.Start(t, cmd)

		// Each push begins while the daemon is down, and after the first, on a connection that it has closed.
		var all []string
		for n := range 3 {
			all = append(all, fmt.Sprint("record ", n))
			fmt.Fprintln(input, all[n])
			p.AwaitText(p.Log, func(log string) bool { return strings.Contains(log, all[n]) })
			daemon := e.daemon(dir, config)
			awaitAcks(p, n+1)
			weirtest.AwaitEmpty(t, dir)
			daemon.Kill()
		}
		must(t, input.Close())
		wantSuccess(t, p)
		e.want(all, 1)
	}
}
