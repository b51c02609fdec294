"""Tests what only the asyncio API has: awaitable outcomes, several loops, and TLS off the loop."""

import asyncio
import concurrent.futures
import json
import socket
import subprocess
import threading

import pytest
from test_live import Daemon
from test_push import binary

from weir import AsyncClient, AsyncProducer, ClosedError, NotSentError, State


@pytest.fixture
def daemon():
    one = Daemon()
    yield one
    one.close()


def test_outcomes_are_awaitable(daemon):
    async def run():
        async with AsyncProducer(daemon.socket, in_flight=2) as producer:
            outcomes = [await producer.submit(b"%d" % i) for i in range(10)]
            outcomes.pop().cancel()
            return [outcome.state for outcome in await asyncio.gather(*outcomes)]

    assert asyncio.run(run()) == [State.ACKED] * 9


def test_a_client_serves_one_loop_after_another(daemon):
    client = AsyncClient(daemon.socket)

    async def run():
        await asyncio.gather(client.push(b"a"), client.push(b"b"))

    asyncio.run(run())
    asyncio.run(run())
    asyncio.run(client.close())


def test_a_tls_connect_does_not_run_on_the_loop(daemon, monkeypatch):
    threads = []

    def connect(*_):
        threads.append(threading.current_thread())
        sock = socket.socket(socket.AF_UNIX)
        sock.connect(daemon.socket)
        sock.setblocking(False)
        return sock

    async def run():
        async with AsyncClient("weir+tls://localhost:1") as client, AsyncProducer("weir+tls://localhost:1") as producer:
            await client.push(b"a")
            assert (await (await producer.submit(b"b"))).state is State.ACKED

    monkeypatch.setattr("weir.tls.connect", connect)
    asyncio.run(run())
    assert len(threads) == 2 and threading.current_thread() not in threads


def stored(daemon):
    """Return the payloads that the daemon has stored, once they are delivered."""
    subprocess.run([binary(), "drain", "wait", "--data-dir", daemon.dir], check=True)
    return [json.loads(line)["payload"] for line in daemon.delivered.read_text().splitlines()]


def test_a_producer_serves_one_loop_after_another(daemon):
    producer = AsyncProducer(daemon.socket)
    for record in "abc":
        asyncio.run(producer.push(record))
    asyncio.run(producer.send("d"))  # its loop ends before the ack
    asyncio.run(producer.close())
    assert stored(daemon) == list("abcd")


def test_a_push_works_beside_the_open_loop_of_its_producer(daemon):
    producer, first = AsyncProducer(daemon.socket), asyncio.new_event_loop()
    first.run_until_complete(producer.push("a"))
    for record in "bc":
        asyncio.run(producer.push(record))
    with pytest.raises(NotSentError, match="another event loop"):
        asyncio.run(producer.send("not stored"))
    with pytest.raises(RuntimeError, match="another event loop"):
        asyncio.run(producer.flush())
    first.run_until_complete(producer.close())
    first.close()
    with pytest.raises(ClosedError):
        asyncio.run(producer.push("not stored"))
    assert stored(daemon) == list("abc")


def test_threads_with_loops_of_their_own_share_a_producer(daemon):
    producer, records = AsyncProducer(daemon.socket), [str(n) for n in range(200)]
    with concurrent.futures.ThreadPoolExecutor(8) as threads:
        list(threads.map(lambda record: asyncio.run(producer.push(record)), records))
    asyncio.run(producer.close())
    assert sorted(stored(daemon)) == sorted(records)
