package zmq

import (
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
)

func startProxy(t *testing.T, frontend, backend, capture, control Socket) <-chan error {
	ended := make(chan error, 1)
	go func() { ended <- Proxy(t.Context(), frontend, backend, capture, control) }()
	return ended
}

func TestAProxyIsSteered(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		frontend, client := inproc(t, "ROUTER", Options{}, "REQ", Options{Identity: "c"})
		backend, worker := inproc(t, "DEALER", Options{}, "REP", Options{})
		capture, witness := inproc(t, "PUSH", Options{}, "PULL", Options{})
		control, operator := inproc(t, "REP", Options{}, "REQ", Options{})
		ended := startProxy(t, frontend.Socket, backend.Socket, capture.Socket, control.Socket)

		operator.say("PAUSE")
		operator.expect("")
		client.say("question")
		expectNothing(t, worker)
		operator.say("RESUME")
		operator.expect("")
		worker.expect("question")
		worker.say("yes")
		client.expect("yes")
		witness.expect("c", "", "question")
		witness.expect("c", "", "yes")

		synctest.Wait()
		operator.say("STATISTICS")
		frames, err := operator.receive(patience)
		must(t, err)
		var got []uint64
		for _, frame := range frames {
			got = append(got, binary.NativeEndian.Uint64(frame))
		}
		if want := []uint64{1, 9, 1, 4, 1, 4, 1, 9}; !slices.Equal(got, want) {
			t.Errorf("the statistics are %v, want %v", got, want)
		}
		operator.say("TERMINATE")
		must(t, <-ended)
	})
}

func TestAPauseKeepsTheMessageThatWasWaiting(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		small := Options{SendHighWaterMark: 1, ReceiveHighWaterMark: 1}
		frontend, producer := inproc(t, "PULL", small, "PUSH", small)
		backend, consumer := inproc(t, "PUSH", small, "PULL", small)
		control, operator := inproc(t, "PAIR", Options{}, "PAIR", Options{})
		ended := startProxy(t, frontend.Socket, backend.Socket, nil, control.Socket)
		count := fill(t, producer, 1)
		operator.say("PAUSE")
		operator.say("RESUME")
		synctest.Wait()
		expectFilled(t, consumer, count, 1)
		expectNothing(t, consumer)

		fill(t, producer, 1)
		operator.say("TERMINATE")
		wantError(t, <-ended, "a message that it had received is lost")
	})
}

func TestAProxyPassesSubscriptionsOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		frontend, publisher := inproc(t, "XSUB", Options{}, "XPUB", Options{})
		backend, subscriber := inproc(t, "XPUB", Options{}, "SUB", Options{})
		ended := startProxy(t, frontend.Socket, backend.Socket, nil, nil)
		subscriber.subscribe("a")
		publisher.expect("\x01a")
		publisher.say("a", "news")
		subscriber.expect("a", "news")
		subscriber.close()
		publisher.expect("\x00a")

		frontend.close()
		if err := <-ended; !errors.Is(err, ErrClosed) {
			t.Errorf("got %v, want ErrClosed", err)
		}
	})
}

func TestAProxyRefusesSocketsThatCannotWork(t *testing.T) {
	socket := func(k kind) Socket { return newNode(t, k, Options{}).Socket }
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	wantError(t, Proxy(ctx, socket("PULL"), socket("SUB"), nil, nil), "no message can pass")
	wantError(t, Proxy(ctx, socket("REP"), socket("REQ"), nil, nil), "lockstep")
	wantError(t, Proxy(ctx, socket("PULL"), socket("PUSH"), socket("SUB"), nil), "cannot send")
	wantError(t, Proxy(ctx, socket("PULL"), socket("PUSH"), nil, socket("PUB")), "cannot receive")
	wantError(t, Proxy(ctx, socket("PULL"), socket("PUSH"), nil, nil), "context canceled")
}

func TestAPauseRepeatsNoMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		frontend, producer := inproc(t, "PULL", Options{}, "PUSH", Options{})
		backend, consumer := inproc(t, "PUSH", Options{}, "PULL", Options{})
		capture, witness := inproc(t, "PUSH", Options{}, "PULL", Options{})
		control, operator := inproc(t, "PAIR", Options{}, "PAIR", Options{})
		ended := startProxy(t, frontend.Socket, backend.Socket, capture.Socket, control.Socket)
		producer.say("once")
		consumer.expect("once")
		witness.expect("once")
		operator.say("PAUSE")
		operator.say("RESUME")
		operator.say("TERMINATE")
		must(t, <-ended)
		expectNothing(t, consumer)
		expectNothing(t, witness)
	})
}
