package destinations

import (
	"bufio"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weir-agent/weir/internal/test/testaddr"
)

// checkReceiverFaults interrupts a record, first on the network and then on the disk, and checks
// that an example receiver stores the retry intact.
func checkReceiverFaults(t *testing.T, program string, args []string) {
	address, file := testaddr.Reserve(t), filepath.Join(t.TempDir(), "received.jsonl")
	args = append(slices.Clone(args), address, file)
	// post sends the first n bytes of body. It returns the status, or 0 if there is no response.
	post := func(key, body string, n int) int {
		conn, err := net.Dial("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		fmt.Fprintf(conn, "POST / HTTP/1.1\r\nHost: test\r\nIdempotency-Key: %s\r\nContent-Length: %d\r\n\r\n%s",
			key, len(body), body[:n])
		if n < len(body) {
			_ = conn.(*net.TCPConn).CloseWrite()
		}
		resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
		if err != nil {
			return 0
		}
		return resp.StatusCode
	}
	short, long := "cut off by the network", strings.Repeat("x", 16<<10)
	stop := startReceiver(t, "sh", append([]string{"-c", `ulimit -f 4; exec "$@"`, "sh", program}, args...)...)
	if got := post("short", short, 3); got == http.StatusOK {
		t.Error("got status 200 for a truncated request, want a failure")
	}
	if got := post("long", long, len(long)); got != 0 {
		t.Errorf("got status %d after a partial write, want an exit: the next line would join the torn one", got)
	}
	stop()
	startReceiver(t, program, args...)
	for key, body := range map[string]string{"short": short, "long": long} {
		if status, n := post(key, body, len(body)), readReceived(t, file)[body]; status != http.StatusOK || n != 1 {
			t.Errorf("retry of the %s record: got status %d and %d copies, want 200 and 1", key, status, n)
		}
	}
}
