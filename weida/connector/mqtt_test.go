package connector

import (
	"context"
	"net"
	"strings"
	"testing"

	"github.com/eclipse/paho.golang/packets"
)

// refusingServer serves one client and sends reply to every packet of type refused. It accepts
// CONNECT unless that is the refused type.
func refusingServer(t *testing.T, refused byte, reply packets.Packet) (address string) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	stopped := make(chan struct{})
	t.Cleanup(func() {
		_ = l.Close()
		<-stopped
	})
	go func() {
		defer close(stopped)
		conn, err := l.Accept()
		if err != nil {
			return
		}
		defer conn.Close()
		for {
			in, err := packets.ReadPacket(conn)
			if err != nil {
				return // the client has left
			}
			out := reply
			switch {
			case in.Type == refused:
			case in.Type == packets.CONNECT:
				out = &packets.Connack{Properties: &packets.Properties{}}
			default:
				continue
			}
			switch a := out.(type) {
			case *packets.Suback:
				a.PacketID = in.PacketID()
			case *packets.Puback:
				a.PacketID = in.PacketID()
			}
			if _, err := out.WriteTo(conn); err != nil {
				return
			}
		}
	}()
	return l.Addr().String()
}

// The error for an MQTT refusal names the operation and the reason.
func TestMQTTRefusals(t *testing.T) {
	t.Parallel()
	receive := func(r Remote) error {
		return r.Receive(t.Context(), func() { t.Error("subscribed was called despite the refusal") },
			func(context.Context, *Message) error { return nil })
	}
	send := func(r Remote) error { return r.Send(t.Context(), &Message{Body: []byte("m")}) }
	no := &packets.Properties{}
	for _, c := range []struct {
		packet byte
		reply  packets.Packet
		do     func(Remote) error
		want   string
	}{
		{
			packets.CONNECT, &packets.Connack{ReasonCode: 0x86, Properties: no}, nil,
			"the server refused the connection: bad user name or password (0x86)",
		},
		{
			packets.CONNECT, &packets.Connack{ReasonCode: 0xf0, Properties: no}, nil,
			"the server refused the connection: unknown reason (0xf0)",
		},
		{
			packets.SUBSCRIBE, &packets.Suback{Reasons: []byte{0x87}, Properties: no}, receive,
			"the server refused a subscription to a/b: not authorized (0x87)",
		},
		{
			packets.PUBLISH, &packets.Puback{ReasonCode: 0x97, Properties: no}, send,
			"the server refused a message for a/b: quota exceeded (0x97)",
		},
		{packets.PUBLISH, &packets.Puback{ReasonCode: 0x10, Properties: no}, send, "no subscriber for a/b"},
		{
			packets.SUBSCRIBE, &packets.Disconnect{ReasonCode: 0x8e, Properties: no}, receive,
			"the server closed the connection: session taken over (0x8e)",
		},
	} {
		address, err := ParseAddress("mqtt://"+refusingServer(t, c.packet, c.reply)+"/a/b", new(Login))
		if err != nil {
			t.Fatal(err)
		}
		remote, err := Open(t.Context(), address, "test")
		if c.do != nil && err == nil {
			err = c.do(remote)
			remote.Close()
		}
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("got %v, want %s", err, c.want)
		}
	}
}
