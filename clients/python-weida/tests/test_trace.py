"""Trace context."""

import pytest
from conftest import PATIENCE, Broker

import weida
from weida import _trace, _wire

PARENT = f"00-{'a1' * 16}-{'b2' * 8}-01"
TRACE = weida.Trace(PARENT, "vendor=1")


def test_every_pattern_carries_it(listener):
    listener.replier("/echo", lambda request: request)
    listener.stream_replier("/parts", lambda request: request.reply(trace=request.trace).finish())
    puller, publisher, bus = listener.puller("/pull"), listener.publisher("/pub"), listener.bus("/bus")
    with weida.Requester(listener.url("/echo")) as requester:
        assert requester.request(b"", trace=TRACE).trace == TRACE
        assert requester.request(b"").trace is None
    with weida.Requester(listener.url("/parts")) as requester, requester.open(trace=TRACE) as exchange:
        assert exchange.reply(PATIENCE).trace == TRACE
    with weida.Surveyor(listener.url("/echo")) as surveyor:
        assert surveyor.survey(b"", timeout=PATIENCE, trace=TRACE)[0].reply.trace == TRACE
    with weida.Pusher(listener.url("/pull")) as pusher:
        pusher.send(b"", trace=TRACE)
        pusher.open(trace=TRACE).finish()
        bus.connect(listener.url("/pull"))
        bus.send(b"", trace=TRACE)
        assert [puller.recv(PATIENCE).trace for _ in range(3)] == [TRACE] * 3
    with weida.Subscriber(listener.url("/pub")) as subscriber:
        publisher.wait_for_subscribers(timeout=PATIENCE)
        publisher.publish(b"", trace=TRACE)
        publisher.open(trace=TRACE).finish()
        assert [subscriber.recv(PATIENCE).trace for _ in range(2)] == [TRACE] * 2


def test_a_queue_stores_it(processes):
    broker = Broker(processes)
    with weida.Producer(broker.url) as producer:
        producer.send(b"", trace=TRACE)
        producer.submit(b"", trace=TRACE).result()
    broker.kill()
    broker.start()
    with weida.Consumer(broker.url) as consumer:
        for _ in range(2):
            job = consumer.recv(PATIENCE)
            job.settle()
            assert job.trace == TRACE


@pytest.mark.parametrize(
    "text", ["", PARENT.upper(), PARENT + "\n", PARENT + "-x", "ff" + PARENT[2:], PARENT.replace("b2", "00")]
)
def test_a_malformed_one_is_neither_sent_nor_received(text):
    with pytest.raises(ValueError, match="invalid traceparent"):
        weida.Trace(text)
    assert _trace.trace_of(_wire.Data(traceparent=text)) is None


def test_its_state_is_limited():
    with pytest.raises(ValueError, match="the limit is 512"):
        weida.Trace(PARENT, "x" * 513)
