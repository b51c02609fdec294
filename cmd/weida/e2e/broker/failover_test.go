//go:build unix

package broker

import (
	"strings"
	"testing"

	"github.com/weir-agent/weir/cmd/weida/e2e/internal/weidatest"
)

// sub skips an address that is down, and moves on when its broker dies.
func TestSubFailsOver(t *testing.T) {
	var brokers []*weidatest.Process
	var addresses []string
	for _, body := range []string{"never", "first", "second"} {
		_, file := weidatest.BrokerDir(t, "[[queue]]\npath = \"/q\"\n")
		p, urls := weidatest.Broker(t, file, 1)
		weidatest.Run(t, strings.NewReader(body), "request", urls[1], "--framing", "raw").Want(t, 0, "", "")
		brokers, addresses = append(brokers, p), append(addresses, urls[0])
	}
	brokers[0].Kill()
	sub := weidatest.Start(t, nil, nil, "sub", "--queue", strings.Join(addresses[:2], ", "), addresses[2])
	// On a slow machine, either of the two may answer first.
	dies, lives, want := brokers[1], brokers[2], "second\n"
	if !strings.HasPrefix(sub.AwaitText(sub.Out, weidatest.Contains("\n")), "first") {
		dies, lives, want = lives, dies, "first\n"
	}
	dies.Kill()
	sub.AwaitText(sub.Out, weidatest.Contains(want))
	sub.MustStop()
	lives.MustStop()
}
