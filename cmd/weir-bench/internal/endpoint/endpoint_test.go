package endpoint

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

func TestTheScriptAnswersWholeRequests(t *testing.T) {
	e, err := Start(func(_ http.Header, body []byte) int {
		status, _ := strconv.Atoi(string(body))
		return status
	})
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close()
	const head = "POST / HTTP/1.1\r\nHost: x\r\n"
	post := func(status int) string { return fmt.Sprintf("%sContent-Length: 3\r\n\r\n%03d", head, status) }
	for name, c := range map[string]struct{ sent, want string }{
		"two":     {post(200) + post(503), "200 503"},
		"chunked": {head + "Transfer-Encoding: chunked\r\n\r\n1\r\n4\r\n2\r\n22\r\n0\r\n\r\n", "422"},
		"cut off": {head + "Content-Length: 4\r\n\r\n200", ""},
		"silence": {post(200) + post(Silence), "200"},
		"reset":   {post(Reset) + post(200), ""},
	} {
		conn, err := net.DialTCP("tcp", nil, &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: e.Port})
		if err != nil {
			t.Fatal(err)
		}
		io.WriteString(conn, c.sent)
		conn.CloseWrite()
		answers, _ := io.ReadAll(conn)
		conn.Close()
		statuses := regexp.MustCompile(`\d{3}|-\d`).FindAllString(string(answers), -1)
		if strings.Join(statuses, " ") != c.want {
			t.Errorf("%s: got %q", name, answers)
		}
	}
}
