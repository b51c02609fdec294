package quictransport

import (
	"bytes"
	"net"
	"slices"
	"testing"

	"golang.org/x/net/ipv4"
	"golang.org/x/sys/unix"

	"github.com/weir-agent/weir/internal/base/event"
)

// TestGROPreservesDatagramBoundaries sends many datagrams per call, as quic-go does, and reads them
// with fewer buffers than datagrams.
func TestGROPreservesDatagramBoundaries(t *testing.T) {
	to, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer to.Close()
	from, err := net.ListenUDP("udp", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer from.Close()
	conn, ok := withGRO(to, new(event.Pending)).(*groConn)
	if !ok {
		t.Skip("this kernel does not support UDP GRO")
	}
	const size = 1200
	setOption(t, to, unix.IPPROTO_IP, unix.IP_RECVTOS, 1)
	setOption(t, from, unix.IPPROTO_UDP, unix.UDP_SEGMENT, size)
	var want [][]byte
	// The last datagram of a group may be shorter.
	for _, group := range []int{1, size, 10 * size, 20*size + 7, 0, 3*size - 1} {
		data := make([]byte, group)
		for i := range data {
			data[i] = byte(len(want) + i/size)
		}
		if _, _, err := from.WriteMsgUDP(data, nil, to.LocalAddr().(*net.UDPAddr)); err != nil {
			t.Fatal(err)
		}
		for len(data) > size {
			want, data = append(want, data[:size]), data[size:]
		}
		want = append(want, data)
	}

	ms := make([]ipv4.Message, 8)
	for len(want) > 0 {
		for i := range ms {
			ms[i] = ipv4.Message{Buffers: [][]byte{make([]byte, 1452)}, OOB: make([]byte, maxControlBytes)}
		}
		n, err := conn.ReadBatch(ms, 0)
		if err != nil {
			t.Fatal(err)
		}
		if n == 0 || n > len(want) {
			t.Fatalf("got %d datagrams, want 1 to %d", n, len(want))
		}
		for _, m := range ms[:n] {
			if got := m.Buffers[0][:m.N]; !bytes.Equal(got, want[0]) {
				t.Fatalf("wrong datagram: got %d bytes, want %d", len(got), len(want[0]))
			}
			if m.Addr.String() != from.LocalAddr().String() {
				t.Errorf("got source %v, want %v", m.Addr, from.LocalAddr())
			}
			if types := controlTypes(t, m.OOB[:m.NN]); !slices.Contains(types, unix.IP_TOS) {
				t.Errorf("control data of types %v, want the type of service", types)
			}
			want = want[1:]
		}
	}
}

// controlTypes returns the types of the control messages in oob.
func controlTypes(t *testing.T, oob []byte) (types []int32) {
	t.Helper()
	for len(oob) > 0 {
		header, _, rest, err := unix.ParseOneSocketControlMessage(oob)
		if err != nil {
			t.Fatal(err)
		}
		types, oob = append(types, header.Type), rest
	}
	return types
}

func setOption(t *testing.T, conn *net.UDPConn, level, option, value int) {
	t.Helper()
	raw, err := conn.SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	if err := raw.Control(func(fd uintptr) {
		if err := unix.SetsockoptInt(int(fd), level, option, value); err != nil {
			t.Error(err)
		}
	}); err != nil {
		t.Fatal(err)
	}
}
