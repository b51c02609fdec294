//go:build unix

package main

import (
	"strings"
	"testing"
)

// sub skips an address that is down, and moves on when its broker dies.
func TestSubFailsOver(t *testing.T) {
	var brokers []*process
	var addresses []string
	for _, body := range []string{"never", "first", "second"} {
		_, file := brokerDir(t, "[[queue]]\npath = \"/q\"\n")
		p, urls := broker(t, file, 1)
		run(t, strings.NewReader(body), "request", urls[1], "--framing", "raw").want(t, 0, "", "")
		brokers, addresses = append(brokers, p), append(addresses, urls[0])
	}
	brokers[0].Kill()
	sub := start(t, nil, nil, "sub", "--queue", strings.Join(addresses[:2], ", "), addresses[2])
	// On a slow machine, either of the two may answer first.
	dies, lives, want := brokers[1], brokers[2], "second\n"
	if !strings.HasPrefix(sub.AwaitText(sub.Out, contains("\n")), "first") {
		dies, lives, want = lives, dies, "first\n"
	}
	dies.Kill()
	sub.AwaitText(sub.Out, contains(want))
	sub.mustStop()
	lives.mustStop()
}
