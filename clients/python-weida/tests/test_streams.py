"""Messages in parts, over both transports."""

import gc
import os
import pathlib
import sys
import threading

import pytest
from conftest import PATIENCE, in_background, listen

import weida

MIB = bytes(range(256)) * 4096


def test_a_message_larger_than_the_memory_in_use(processes, transport):
    size = os.environ.get("STREAM_MIB", "64")  # enough to pass the bound if it were held. The README's figure has 1024.
    script = pathlib.Path(__file__).with_name("stream_memory.py")
    address = processes.directory / "s" if transport == "unix" else "127.0.0.1:0"
    receiver = processes.start(sys.executable, script, "receive", address)
    sender = processes.start(sys.executable, script, "send", receiver.stdout.readline().decode(), size)
    sent, sender_mib = sender.stdout.read().split()
    received, receiver_mib = receiver.stdout.read().split()
    print(f"{size} MiB over {transport}: the sender used {int(sender_mib)} MiB, the receiver {int(receiver_mib)}")
    assert sent == received
    assert max(int(sender_mib), int(receiver_mib)) < 100


def test_a_reader_that_pauses_stops_the_writer_but_not_other_messages(listener):
    puller = listener.puller("/p", streaming=True)
    with weida.Pusher(listener.url("/p")) as pusher:
        writer = pusher.open(topic="t", content_type="c")
        writer.write(b"start")
        stalled = puller.recv_stream(PATIENCE)
        assert (stalled.topic, stalled.content_type, stalled.read(5)) == ("t", "c", b"start")
        with pytest.raises(TimeoutError):
            stalled.read(timeout=0)
        pusher.send(b"small")
        assert b"".join(puller.recv_stream(PATIENCE)) == b"small"
        with pytest.raises(TimeoutError):
            writer.write(MIB * 4, timeout=1)
        with pytest.raises(weida.IncompleteError):  # the timeout has cancelled the message
            b"".join(stalled)


def test_the_end_of_a_connection_is_not_the_end_of_a_message(listener):
    puller = listener.puller("/p", streaming=True)
    with weida.Pusher(listener.url("/p")) as pusher:
        writer = pusher.open()
        writer.write(b"half")
        reader = puller.recv_stream(PATIENCE)
    with pytest.raises(weida.IncompleteError):
        b"".join(reader)
    with pytest.raises(weida.UnknownOutcomeError):
        writer.finish()


def test_abandoned_streams_use_up_no_limit(listener):
    puller = listener.puller("/p", streaming=True)
    listener.stream_replier("/r", lambda request: request.read(1))
    with weida.Pusher(listener.url("/p")) as pusher, weida.Requester(listener.url("/r")) as requester:
        for n in range(300):
            writer = pusher.open()
            with puller.recv_stream(PATIENCE) as reader:
                if n % 2:
                    writer.cancel()
                    with pytest.raises(weida.IncompleteError):
                        reader.read()
            with requester.open() as exchange:
                exchange.write(b"xy")
                if n % 2:
                    assert b"".join(exchange.reply(PATIENCE)) == b"x"


def test_dropped_writers_and_readers_hold_nothing_up(listener):
    whole, streaming = listener.puller("/whole"), listener.puller("/streaming", streaming=True)
    with weida.Pusher(listener.url("/whole")) as pusher:
        pusher.open().write(b"never finished")
        gc.collect()
        pusher.send(b"next")
        assert whole.recv(PATIENCE).body == b"next"
    with weida.Pusher(listener.url("/streaming")) as pusher:
        for _ in range(200):
            pusher.send(b"xy", timeout=PATIENCE)
            assert streaming.recv_stream(PATIENCE).read(1) == b"x"


def test_a_whole_receiver_takes_a_stream_within_its_limit(listener):
    puller = listener.puller("/p", max_message_bytes=len(MIB))
    with weida.Pusher(listener.url("/p")) as pusher:
        with pytest.raises(weida.WeidaError), pusher.open() as writer:
            writer.write(MIB * 8)
        with pusher.open() as writer:
            writer.write(MIB)
        assert puller.recv(PATIENCE).body == MIB
    with pytest.raises(ValueError, match="streaming=True"):
        puller.recv_stream()


def test_each_outcome_of_a_streaming_handler(listener):
    def handle(request):
        order = request.read()
        if order == b"error":
            raise weida.ReplyError(64, "no")
        if order == b"nothing":
            return None
        reply = request.reply(content_type="text/x")
        reply.write(MIB * 3)
        if order == b"crash":
            raise KeyError
        return None

    listener.stream_replier("/r", handle)
    with weida.Requester(listener.url("/r")) as requester:

        def call(order):
            with requester.open() as exchange:
                exchange.write(order)
                exchange.finish()
                reply = exchange.reply(PATIENCE)
                return reply.content_type, b"".join(reply)

        assert call(b"fine") == ("text/x", MIB * 3)
        assert call(b"nothing") == ("", b"")
        assert requester.request(b"whole").body == MIB * 3
        with pytest.raises(weida.ReplyError, match="no"):
            call(b"error")
        with pytest.raises(weida.IncompleteError):
            call(b"crash")


def test_a_handler_that_writes_for_ever_ends_with_its_requester(listener):
    ended = threading.Event()

    def handle(request):
        reply = request.reply()
        try:
            while True:
                reply.write(MIB)
        finally:
            ended.set()

    listener.stream_replier("/r", handle)
    with weida.Requester(listener.url("/r")) as requester:
        with requester.open() as exchange:
            assert exchange.reply(PATIENCE).read(1) == b"\0"
        assert ended.wait(PATIENCE)


def test_an_early_reply_reaches_a_requester_that_is_still_writing(listener):
    listener.stream_replier("/r", lambda request: b"enough")
    with weida.Requester(listener.url("/r")) as requester, requester.open() as exchange:
        with pytest.raises(weida.UnknownOutcomeError):
            for _ in range(100):
                exchange.write(MIB)
        assert b"".join(exchange.reply(PATIENCE)) == b"enough"


def test_a_publication_goes_on_without_a_subscriber_that_leaves(transport, processes):
    with listen(transport, processes.directory) as listener:
        publisher, url = listener.publisher("/p"), listener.url("/p")
        with weida.Subscriber(url, streaming=True) as staying, weida.Subscriber(url, streaming=True) as leaving:
            publisher.wait_for_subscribers(2, PATIENCE)
            publisher.publish(b"before")
            publication = publisher.open()
            received = in_background(lambda: [b"".join(staying.recv_stream(PATIENCE)) for _ in range(2)])
            leaving.recv_stream(PATIENCE).close()
            leaving.recv_stream(PATIENCE).close()
            publication.write(MIB * 3)
            assert (publication.finish(), publisher.dropped) == (1, 1)
            assert received() == [b"before", MIB * 3]
