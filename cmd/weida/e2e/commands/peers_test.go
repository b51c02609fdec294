//go:build unix

package commands

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/weir-agent/weir/cmd/weida/e2e/internal/weidatest"
	"github.com/weir-agent/weir/weida"
)

func TestAReloadAppliesPeersAndRightsToOpenLinks(t *testing.T) {
	t.Parallel()
	id, err := weida.GenerateIdentity()
	weidatest.Succeed(t, err)
	key, dir := id.Fingerprint().String(), t.TempDir()
	file := filepath.Join(dir, "broker.toml")
	write := func(peers, queue string) {
		text := fmt.Sprintf("[broker]\ndata_dir = %q\nlisten = ['127.0.0.1:0']\nsocket = 'none'\n[admin]\nlisten = ''\n"+
			"[trust]\npeers = [%s]\n[[queue]]\npath = '/q'\ndurability = 'memory'\n%s\n", filepath.Join(dir, "d"), peers, queue)
		weidatest.Succeed(t, os.WriteFile(file, []byte(strings.ReplaceAll(text, "KEY", key)), 0o600))
	}
	write("", "")
	p := weidatest.StartCommand(t, nil, nil, exec.Command(weidatest.Binary(t), "broker", "run", "--config", file))
	url, reloads := "weida://"+p.AwaitLine(p.Out, "weida://"), 0
	reload := func(peers, queue string) {
		write(peers, queue)
		p.Signal(syscall.SIGHUP)
		reloads++
		p.AwaitText(p.Log, func(log string) bool { return strings.Count(log, "need_restart=[]") == reloads })
	}
	rt, err := weida.NewRuntime(weida.Options{Limits: weida.Limits{SilenceTimeout: -1}, Reconnect: weida.ReconnectPolicy{Never: true}})
	weidatest.Succeed(t, err)
	defer rt.Shutdown()
	publishes := func() bool {
		r := rt.Requester(weida.ClientTLS{Identity: id})
		defer r.Close()
		if r.Connect(t.Context(), url) != nil {
			return false
		}
		_, err := r.Request(t.Context(), weida.Meta{}, []byte("x"))
		return err == nil
	}
	if publishes() {
		t.Fatal("an unknown key has published")
	}
	p.AwaitText(p.Log, weidatest.Contains(`trust.peers and reload" line="NAME `+key))

	reload("'a KEY'", "consume = ['KEY']")
	if publishes() {
		t.Error("a key that is listed only as a consumer has published")
	}

	for _, c := range []struct {
		before, after [2]string
		publishes     bool
	}{
		{[2]string{"'a KEY publish consume:/q'"}, [2]string{"'a KEY publish'"}, true},
		{[2]string{"'a KEY publish consume'"}, [2]string{"'a KEY publish:/other'"}, false},
		{[2]string{"'a KEY'", "consume = ['KEY']\npublish = ['KEY']"}, [2]string{"'a KEY'"}, true},
		{[2]string{"'a KEY'", "consume = ['*']"}, [2]string{"", "consume = ['*']"}, false},
	} {
		reload(c.before[0], c.before[1])
		if !publishes() {
			t.Fatalf("%v may not publish", c.before)
		}
		sub := rt.Subscriber(weida.ClientTLS{Identity: id})
		weidatest.Succeed(t, errors.Join(sub.Subscribe(""), sub.Connect(t.Context(), url), sub.Grant("", 1)))
		_, err := sub.Recv(t.Context())
		weidatest.Succeed(t, err)
		reload(c.after[0], c.after[1])
		p.Await("the end of the consumer's link", func() bool { return sub.PeerCount() == 0 })
		if publishes() != c.publishes {
			t.Errorf("with %v, publishing is not %v", c.after, c.publishes)
		}
	}
}

func TestServeNeedsAChoiceOfPeersBeyondLoopback(t *testing.T) {
	t.Parallel()
	for _, address := range []string{"weida://:0/p", "weida://0.0.0.0:0/p", "web://[::]:0/p"} {
		weidatest.Run(t, nil, "serve", "--sink", address).Want(t, 2, "", "--anybody")
	}
	both := []string{"serve", "--sink", "--anybody", "--allow", "sha256:" + strings.Repeat("a", 64), "weida://127.0.0.1:0/p"}
	weidatest.Run(t, nil, both...).Want(t, 2, "", "contradicts")
	weidatest.Serve(t, nil, "--sink", "--anybody", "weida://127.0.0.1:0/p")
}
