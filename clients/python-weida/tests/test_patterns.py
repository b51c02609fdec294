"""Pairs, surveys and buses, over both transports."""

import threading

import pytest
from conftest import PATIENCE, listen, until

import weida


def test_a_pair_has_one_peer_at_a_time(listener):
    bound = listener.pair("/p")
    with pytest.raises(weida.ConnectError, match="no peer"):
        bound.send(b"to nobody", timeout=0)
    with weida.Pair(listener.url("/p")) as first:
        bound.send(b"to the first")
        assert first.recv(PATIENCE).body == b"to the first"
        second = weida.Pair(listener.url("/p"))
        with pytest.raises(weida.WeidaError), second.open() as writer:
            writer.write(bytes(8 << 20))
        first.send(b"from the first")
        assert bound.recv(PATIENCE).body == b"from the first"
    with second:
        until(lambda: len(listener._inner._sessions) == 1)
        bound.send(b"to the second")
        assert second.recv(PATIENCE).body == b"to the second"
    bound.flush()  # a peer that leaves at once has still acknowledged what it got


def test_a_survey_tells_late_from_absent(listener, transport, processes):
    finish = threading.Event()
    listener.replier("/quick", lambda request: request.body.upper())
    listener.replier("/late", lambda request: finish.wait() and b"late")
    with listen(transport, processes.directory, "other") as other:
        absent = other.url("/p")
    with weida.Surveyor([listener.url("/quick"), listener.url("/late"), absent]) as surveyor:
        until(lambda: all(slot.session or slot.error for slot in surveyor._inner._peers.slots))
        _, late, down = surveyor.survey(b"hello", timeout=0.1)
        assert (type(late.error), type(down.error)) == (weida.UnknownOutcomeError, weida.ConnectError)
        assert down.address == absent
        finish.set()
        answers = surveyor.survey(b"again", timeout=PATIENCE)
        assert [answer.reply and answer.reply.body for answer in answers] == [b"AGAIN", b"late", None]


def test_a_bus_reaches_the_members_that_were_dialled_and_relays_nothing(listener, transport, processes):
    a, b = listener.bus("/a"), listener.bus("/b")
    with listen(transport, processes.directory, "other") as other:
        c = other.bus("/c")
        a.connect(listener.url("/b"))
        b.connect(listener.url("/a"))
        b.connect(other.url("/c"))
        assert a.send(b"from a") == 1
        assert b.recv(PATIENCE).body == b"from a"
        bodies = [b"%d" % n for n in range(300)]
        assert {b.send(body) for body in bodies} == {2}
        for member in (a, c):
            assert [member.recv(PATIENCE).body for _ in bodies] == bodies
    until(lambda: b.send(b"") == 1)
    assert b.dropped > 0


def test_filters_are_counted(listener):
    publisher, url = listener.publisher("/p"), listener.url("/p")
    with weida.Subscriber(url, filters=["a", "b", "a"]) as first, weida.Subscriber(url, filters="a"):
        assert first.filter_count == 2
        until(lambda: publisher.filter_count == 3)
    until(lambda: publisher.filter_count == 0)
