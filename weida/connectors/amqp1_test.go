package connectors

import (
	"reflect"
	"testing"

	"github.com/Azure/go-amqp"

	"github.com/weir-agent/weir/weida/connector"
)

// received returns a message as the connector would get it from a server.
func received(t *testing.T, sent *amqp.Message) *connector.Message {
	t.Helper()
	encoded, err := sent.MarshalBinary()
	in := new(amqp.Message)
	if err == nil {
		err = in.UnmarshalBinary(encoded)
	}
	if err != nil {
		t.Fatal(err)
	}
	m, err := fromAMQP(in, "q")
	if err != nil {
		t.Fatal(err)
	}
	return m
}

func TestEveryBodyIsKept(t *testing.T) {
	ours := &connector.Message{ID: [32]byte{1}, Topic: "a.b", ContentType: "text/x", Body: []byte("body")}
	if got := received(t, toAMQP(ours)); !reflect.DeepEqual(got, ours) {
		t.Errorf("got %+v, want %+v", got, ours)
	}
	for _, sent := range []*amqp.Message{{Value: "ab"}, {Value: []byte("ab")}, {Data: [][]byte{{'a'}, {'b'}}}} {
		if got := received(t, sent); string(got.Body) != "ab" || got.ID != [32]byte{} {
			t.Errorf("%+v became %+v", sent, got)
		}
	}
	for _, sent := range []*amqp.Message{{Value: int64(7)}, {Sequence: [][]any{{"a", true}}}} {
		got, again := received(t, sent), new(amqp.Message)
		if err := again.UnmarshalBinary(got.Body); err != nil || got.ContentType != EncodedType ||
			again.Value != sent.Value || !reflect.DeepEqual(again.Sequence, sent.Sequence) {
			t.Errorf("%+v became %+v, %v", sent, got, err)
		}
	}
}

func TestAReusedMessageIDIsNoDuplicate(t *testing.T) {
	id := func(body string) [32]byte {
		return received(t, &amqp.Message{Value: body, Properties: &amqp.MessageProperties{MessageID: uint64(1)}}).ID
	}
	if first := id("a"); first != id("a") || first == id("b") || first == [32]byte{} {
		t.Errorf("got the ids %x and %x", first, id("b"))
	}
}
