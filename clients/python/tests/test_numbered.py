"""Tests numbered pushes: the vectors, and what the scenarios of `conformance client` cannot."""

import itertools
import json
import pathlib
import socket
import struct

import pytest
from test_live import Daemon
from test_producer import Tally, interrupted

from weir import Producer, State, TransientError, _writer, codec
from weir.codec import MessageType
from weir._exchange import ReplyBuffer

VECTORS = pathlib.Path(__file__).resolve().parents[3] / "conformance" / "vectors" / "numbered.json"


@pytest.mark.parametrize("exchange", [e for e in json.loads(VECTORS.read_text())["exchanges"] if "fields" in e])
def test_vectors(exchange):
    fields, reply = exchange["fields"], bytes.fromhex(exchange["reply"])
    token, name, first = bytes.fromhex(fields["token"]), bytes.fromhex(fields["name"]), int(fields["first"])
    records = [bytes.fromhex(record) for record in fields["records"]]
    assert _writer.encode(1, token, name, fields["flags"], first, records).hex() == exchange["request"]
    replies = ReplyBuffer()
    replies.feed(reply)
    if reply[5] == MessageType.NACK:
        with pytest.raises(TransientError):
            replies.next(MessageType.PUSH_NUMBERED)
        return
    number = first + len(records) - 1 if records else int.from_bytes(reply[18:26], "little")
    assert _writer.decode(replies.next(MessageType.PUSH_NUMBERED)) == (reply[17], number)


def test_the_largest_record_is_stored():
    daemon, tally = Daemon("discard"), Tally()
    try:
        with Producer(daemon.socket) as producer:
            producer.send(b"x" * codec.MAX_PAYLOAD_BYTES, tally.report(0))
            tally.send(producer, 1, first=1)
        assert tally.states() == [State.ACKED] * 2
    finally:
        daemon.close()


def test_resume_comes_first():
    producer = Producer("/nowhere")
    for name, at_least in (("", 0), ("n" * 256, 0), ("n", -1)):
        with pytest.raises(ValueError):
            producer.resume(name, at_least)
    producer.send(b"x", print)
    with pytest.raises(RuntimeError):
        producer.resume("n")
    producer.close(0)


def test_an_interrupt_at_any_instruction_stores_nothing_twice(monkeypatch):
    stored = {}

    class Instant:
        """A socket whose peer stores and answers within send."""

        def __init__(self, _):
            self._ours, self._peer = socket.socketpair()
            self._ours.setblocking(False)
            self.fileno, self.recv = self._ours.fileno, self._ours.recv

        def send(self, data, _):
            payload = codec.decode_frame(bytes(data))[1]
            first, records = int.from_bytes(payload[18:26], "little"), codec.decode_batch(payload[27:])
            stored.update((n, int(r)) for n, r in enumerate(records, first) if n > max(stored, default=0))
            progress = struct.pack("<BBQ", 1, 0, first + len(records) - 1)
            self._peer.sendall(codec.encode_frame(MessageType.PROGRESS, 1, progress))
            return len(data)

        def close(self):
            self._ours.close()
            self._peer.close()

        __del__ = close

    monkeypatch.setattr("weir._session.connect", Instant)
    for at in itertools.count():
        stored.clear()
        producer, tally = Producer("unused", in_flight=3, linger=3600, min_backoff=0), Tally()
        hit = interrupted(lambda p=producer, t=tally: t.send(p, 4), at, ("_pipeline.py",))
        tally.send(producer, 4, first=4)
        producer.close()
        values = list(stored.values())
        assert values == sorted(set(values)) and values[-4:] == [4, 5, 6, 7], at
        assert all(i in values and outcome.state is State.ACKED for i, outcome in tally.got), at
        if not hit:
            assert at > 100
            break
