"""What is special about Unix sockets."""

import asyncio
import os
import random
import socket
import stat

import pytest
from conftest import PATIENCE, Broker, listen, until

import weida
from weida import _chunks, _sequence


def test_a_brokers_socket_serves_a_producer_and_a_consumer_through_a_restart(processes):
    broker = Broker(processes)
    url = next(line for line in broker.process.stdout if line.startswith(b"weida+unix")).decode()
    with weida.Producer(url) as producer, weida.Consumer(url) as consumer:
        assert producer.send(b"before") is weida.Level.STORED
        assert consumer.recv(PATIENCE).body == b"before"
        broker.kill()
        broker.start()
        producer.send(b"after", timeout=PATIENCE)
        jobs = [consumer.recv(PATIENCE) for _ in range(2)]
        assert sorted(job.settle() or job.body for job in jobs) == [b"after", b"before"]
        until(lambda: broker.queue()["messages"] == 0)


def test_only_an_abandoned_socket_file_is_replaced(processes):
    file = processes.directory / "s"
    file.write_text("precious")
    with pytest.raises(OSError, match="in use"):
        listen("unix", processes.directory)
    file.unlink()
    with socket.socket(socket.AF_UNIX) as dead:
        dead.bind(str(file))
    with listen("unix", processes.directory) as listener:
        assert stat.S_IMODE(file.stat().st_mode) == 0o600
        with pytest.raises(OSError, match="in use"):
            listen("unix", processes.directory)
        listener.replier("/who", lambda request: request.peer.encode())
        with weida.Requester(listener.url("/who")) as requester:
            assert requester.request(b"").body == b"uid:%d" % os.getuid()
    assert not file.exists()
    with pytest.raises(weida.ConnectError, match="No such file"):
        weida.Requester(listener.url("/who"), connect_timeout=1)


@pytest.mark.parametrize("address", ["weida+unix:///tmp/s/p", "weida+unix://%40a/p", f"weida+unix://{'a' * 108}/p"])
def test_invalid_addresses(address):
    with pytest.raises(ValueError, match="invalid address"):
        weida.AsyncRequester(address)


@pytest.mark.parametrize("data", [b"GET / HTTP/1.1\r\n\r\n", b"\x02" + bytes(16), b"\x01\x07", b"\x01\x00\x01\0\0\0x"])
def test_a_stranger_is_disconnected(processes, data):
    with listen("unix", processes.directory), socket.socket(socket.AF_UNIX) as stranger:
        stranger.settimeout(PATIENCE)
        stranger.connect(str(processes.directory / "s"))
        stranger.sendall(data)
        try:
            until(lambda: not stranger.recv(1000))
        except ConnectionResetError:
            pass  # it had more to say


def test_what_has_a_receipt_survives_its_sender(processes):
    bodies = [b"%d" % n for n in range(50)]
    with listen("unix", processes.directory) as listener:
        puller = listener.puller("/p")
        with weida.Pusher(listener.url("/p")) as pusher:
            for body in bodies:
                pusher.send(body)
        assert [puller.recv(PATIENCE).body for _ in bodies] == bodies


@pytest.mark.parametrize("path", ["/nowhere", "/small", "/replier"])
def test_a_refusal_after_the_receipt_is_raised(processes, path):
    with listen("unix", processes.directory) as listener:
        listener.puller("/small", max_message_bytes=1)
        listener.replier("/replier", lambda request: b"")
        with pytest.raises(weida.RefusedError), weida.Pusher(listener.url(path)) as pusher:
            pusher.send(b"xy")
            until(lambda: pusher._inner._failed)


def test_an_unread_puller_applies_backpressure_and_leaks_no_socket(processes):
    def descriptors():
        return len(os.listdir("/dev/fd"))

    with listen("unix", processes.directory) as listener:
        puller, before, sent = listener.puller("/p"), descriptors(), 0
        with weida.Pusher(listener.url("/p")) as pusher:
            with pytest.raises(weida.ConnectError, match="not taking messages"):
                while sent < 300:
                    pusher.send(b"%d" % sent, timeout=0.5 if sent else None)
                    sent += 1
            assert [puller.recv(PATIENCE).body for _ in range(sent)] == [b"%d" % n for n in range(sent)]
        until(lambda: descriptors() <= before)


def test_chunks_may_be_cut_anywhere():
    data = b"\0\3\0\0\0abc\0\0\0\0\0\0\1\0\0\0d\1\2\7\0\0\0\0\0\0\0"
    for cut in range(len(data)):
        decoder = _chunks.Decoder()
        *payload, end, reset = [*decoder.feed(data[:cut]), *decoder.feed(data[cut:])]
        assert (b"".join(payload), end, reset) == (b"abcd", _chunks.End(), _chunks.End(7))


def test_transfers_are_put_in_order_and_a_gap_is_given_up(monkeypatch):
    monkeypatch.setattr(_sequence, "_GAP_TIMEOUT", 0)

    async def main():
        reassembly, delivered = _sequence.Reassembly(), asyncio.Queue()
        numbers = [n for n in range(50) if n != 20]
        for n in random.Random(1).sample(numbers, len(numbers)):
            reassembly.arrive(("/p", None), n, lambda n=n: delivered.put_nowait(n))
        assert delivered.qsize() == 20
        assert [await delivered.get() for _ in numbers] == numbers

    asyncio.run(main())


def test_a_pause_does_not_end_the_wait_for_a_predecessor(monkeypatch):
    async def main():
        loop = asyncio.get_running_loop()
        now = loop.time()
        monkeypatch.setattr(loop, "time", lambda: now)
        reassembly, delivered = _sequence.Reassembly(), []
        reassembly.arrive(("/p", None), 1, lambda: delivered.append(1))
        now += 60
        overdue_timers_have_run = loop.create_future()
        loop.call_at(now, overdue_timers_have_run.set_result, None)
        await overdue_timers_have_run
        reassembly.arrive(("/p", None), 0, lambda: delivered.append(0))
        assert delivered == [0, 1]

    asyncio.run(main())


def test_only_listed_users_connect(processes):
    file = processes.directory / "s"
    with weida.Listener.unix(file, users=[os.geteuid()]) as listener, weida.Requester(listener.url("/p")):
        assert stat.S_IMODE(file.stat().st_mode) == 0o666
    with weida.Listener.unix(file, users=[os.geteuid() + 1]) as listener, pytest.raises(weida.ConnectError):
        weida.Requester(listener.url("/p"), connect_timeout=0.5)
    with pytest.raises(ValueError, match="numeric user id"):
        weida.Listener.unix(file, users=["root"])
