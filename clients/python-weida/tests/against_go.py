"""The package against the server of weida/interop/server_test.go. TestPython there runs it for each transport."""

import os
import shutil

import pytest
from conftest import PATIENCE, in_background, listen, until
from payloads import digest, parts, payload

import weida

BASE = os.environ["GO_SERVER"]
IS_UNIX = BASE.startswith("weida+unix")
LARGE = payload(3 << 20)  # more than a window


def ask(path, body):
    with weida.Requester(BASE + path) as requester:
        return requester.request(body, timeout=PATIENCE).body


def test_requests():
    with weida.Requester(BASE + "/echo") as requester:
        for n in (0, 1, 65_536, 1_000_000):
            reply = requester.request(payload(n), content_type="text/x")
            assert (reply.body, reply.content_type) == (payload(n), "text/x")
    assert ask("/who", b"") == (b"uid %d" % os.getuid() if IS_UNIX else b"nobody")
    # A socket has no kinds of streams, so Go's puller would take the request for a push.
    for path in ["/refuse", "/nowhere"] + ([] if IS_UNIX else ["/pull"]):
        for body in (b"x", LARGE):
            with pytest.raises(weida.RefusedError):
                ask(path, body)
    with pytest.raises(weida.UnknownOutcomeError, match="no reply"):
        ask("/silent", b"x")


def test_a_stream_in_both_directions():
    with weida.Requester(BASE + "/stream") as requester, requester.open() as exchange:
        echo = in_background(lambda: b"".join(exchange.reply()))
        for part in parts(LARGE):
            exchange.write(part)
        exchange.finish()
        assert echo() == LARGE


def test_an_abandoned_exchange_is_cancelled():
    with weida.Requester(BASE + "/wait") as requester:
        with requester.open() as exchange:
            exchange.finish()
            assert ask("/events", b"/wait") == b"asked"
        assert ask("/events", b"/wait") == b"canceled"


def test_pushes_keep_their_order():
    with weida.Pusher(BASE + "/ordered") as pusher, weida.Requester(BASE + "/events") as events:
        for n in range(300):
            pusher.send(b"%d" % n)
        assert [events.request(b"/ordered").body for _ in range(300)] == [b"%d missed 0" % n for n in range(300)]


def test_a_pushed_stream(tmp_path):
    (tmp_path / "file").write_bytes(LARGE)
    with weida.Pusher(BASE + "/pull") as pusher, open(tmp_path / "file", "rb") as file:
        with pusher.open() as writer:
            shutil.copyfileobj(file, writer)
        assert ask("/events", b"/pull") == digest(LARGE)


def test_a_cancelled_stream_is_not_taken_for_a_message():
    with weida.Pusher(BASE + "/broken") as pusher:
        with pytest.raises(KeyError), pusher.open() as writer:
            writer.write(b"half")
            assert ask("/events", b"/broken") == b"begun"
            raise KeyError
        assert ask("/events", b"/broken") == b"broken off"


@pytest.mark.parametrize("path", ["/refusing", "/nowhere"])
def test_a_refused_stream_stops_its_writer(path):
    with weida.Pusher(BASE + path) as pusher:
        with pytest.raises(weida.WeidaError if IS_UNIX else weida.RefusedError), pusher.open() as writer:
            for _ in range(100):
                writer.write(LARGE)


def test_a_small_push_to_a_mistyped_path_fails():
    if not IS_UNIX:
        pytest.skip("over QUIC, the receipt may overtake the refusal")
    with pytest.raises(weida.RefusedError, match="nothing is registered"), weida.Pusher(BASE + "/nowhere") as pusher:
        pusher.send(b"x")
        until(lambda: pusher._inner._failed)


def test_subscriptions():
    with weida.Subscriber(BASE + "/topics", filters="px.*", streaming=True) as subscriber:
        until(lambda: ask("/publish", b"px.eur 1 0") != b"0")
        assert b"".join(subscriber.recv_stream(PATIENCE)) == b"0 "
        assert ask("/publish", b"px.eur 100 0") == b"100"
        assert [b"".join(subscriber.recv_stream(PATIENCE)) for _ in range(100)] == [b"%d " % n for n in range(100)]
        published = in_background(lambda: ask("/publish", b"px.usd stream %d" % len(LARGE)))
        with subscriber.recv_stream(PATIENCE) as message:
            assert (message.topic, b"".join(message), published()) == ("px.usd", LARGE, b"1")


def test_a_pair():
    with weida.Pair(BASE + "/pair") as pair:
        for n in range(50):
            pair.send(b"%d" % n)
        assert [pair.recv(PATIENCE).body for _ in range(50)] == [b"%d" % n for n in range(50)]


def test_a_survey():
    with weida.Surveyor([BASE + path for path in ("/survey/a", "/refuse", "/survey/b")]) as surveyor:
        a, refused, b = surveyor.survey(b"who?", timeout=PATIENCE)
    assert (a.reply.body, b.reply.body) == (b"/survey/a", b"/survey/b")
    assert (refused.address, type(refused.error)) == (BASE + "/refuse", weida.RefusedError)


def test_a_bus(processes):
    with listen("unix" if IS_UNIX else "quic", processes.directory) as listener:
        member = listener.bus("/member")
        member.connect(BASE + "/bus")
        ask("/join", listener.url("/member").encode())
        assert member.send(b"hello") == 1
        assert member.recv(PATIENCE).body == b"hello"


def test_a_queue():
    bodies = [b"%d" % n for n in range(300)]
    with weida.Producer(BASE + "/jobs") as producer, weida.Consumer(BASE + "/jobs") as consumer:
        assert {producer.send(body) for body in bodies} == {weida.Level.ACCEPTED}
        assert [job.settle() or job.body for job in (consumer.recv(PATIENCE) for _ in bodies)] == bodies
