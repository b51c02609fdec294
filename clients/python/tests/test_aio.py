"""Tests what only the asyncio API has: awaitable outcomes, several loops, and TLS off the loop."""

import asyncio
import socket
import threading

import pytest
from test_live import Daemon

from weir import AsyncClient, AsyncProducer, State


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
