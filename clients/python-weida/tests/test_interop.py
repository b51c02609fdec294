"""Both directions against the independent implementation. weida/interop/server_test.go lists the endpoints."""

import asyncio
import functools
import subprocess

import pytest
from conftest import PATIENCE, program, until
from payloads import digest, payload

import weida


def test_python_calls_rust(processes):
    identity = weida.Identity.generate()
    peer = processes.start(
        program("INTEROP_BIN"), "serve", str(processes.directory), identity.fingerprint, stdin=subprocess.PIPE
    )
    at = dict(line.decode().strip().split("=", 1) for line in iter(peer.stdout.readline, b"ready\n"))
    opened = []

    def connect(kind, path, base="quic", **options):
        opened.append(kind(at[base] + path, **options))
        return opened[-1]

    echo, events, publish = (connect(weida.Requester, path) for path in ("/echo", "/events", "/publish"))
    for n in (0, 1, 300_000):
        reply = echo.request(payload(n), content_type="text/x")
        assert (reply.body, reply.content_type) == (payload(n), "text/x")
    for path, error in [(p, weida.RefusedError) for p in ("/refuse", "/nowhere", "/pull")] + [
        ("/silent", weida.UnknownOutcomeError)
    ]:
        with pytest.raises(error):
            connect(weida.Requester, path).request(b"x", timeout=None)
    assert connect(weida.Requester, "/who").request(b"").body == b"nobody"
    who = connect(weida.Requester, "/who", "trusted", identity=identity)
    assert who.request(b"").body.decode() == identity.fingerprint
    with pytest.raises(weida.ConnectError, match="TLS"):
        connect(weida.Requester, "/who", "trusted", identity=weida.Identity.generate())
    with pytest.raises(weida.ConnectError, match="NEGOTIATION_FAILED"):
        connect(weida.Requester, "/echo", "ordered-quic", connect_timeout=None)

    pusher = connect(weida.Pusher, "/pull")
    for n in range(50):
        pusher.send(payload(n))
    pusher.flush()
    assert {events.request(b"/pull").body for _ in range(50)} == {digest(payload(n)) for n in range(50)}

    subscriber = connect(weida.Subscriber, "/topics", filters="px.*")
    until(lambda: publish.request(b"px.eur 1 100000").body != b"0")
    message = subscriber.recv(PATIENCE)
    assert (message.topic, message.body) == ("px.eur", b"0 " + payload(100_000))
    subscriber.unsubscribe("px.*")
    until(lambda: publish.request(b"px.eur 1 0").body == b"0")

    producer, consumer = connect(weida.Producer, "/jobs"), connect(weida.Consumer, "/jobs", filter="job", credit=1)
    for body in (b"one", b"two", b"three"):
        assert producer.send(body, topic="job") is weida.Level.ACCEPTED
    consumer.recv(PATIENCE).requeue()
    assert {d.settle() or d.body for d in (consumer.recv(PATIENCE) for _ in range(3))} == {b"one", b"two", b"three"}

    async def close_together():
        await asyncio.gather(*(asyncio.to_thread(endpoint.close) for endpoint in opened))

    asyncio.run(close_together())


def test_rust_calls_python(processes):
    # weida/interop/python_test.go runs the checks of streaming and of the other patterns, from Go.
    checks = "request many_requests late_reply refused_requests abandoned_reply push refused_push publish identities"
    client = weida.Identity.open(processes.directory / "client")

    async def main():
        identity, release = weida.Identity.generate(), asyncio.Event()
        events = {path: asyncio.Queue() for path in (b"/pull", b"/wait", b"/late")}
        async with (
            weida.AsyncListener("127.0.0.1:0", identity) as listener,
            weida.AsyncListener("127.0.0.1:0", identity, trust=weida.Trust(client.fingerprint)) as trusted,
        ):
            publisher, puller = listener.publisher("/topics"), listener.puller("/pull")
            listener.puller("/refusing", max_message_bytes=1)

            async def answer(path, request):
                if path == "/refuse" or path == "/silent":
                    raise weida.ReplyError(2 if path == "/refuse" else 5)
                if path == "/who":
                    return (request.peer or "nobody").encode()
                if path == "/events":
                    return await events[request.body].get()
                if path == "/publish":
                    topic, count, length = request.body.decode().split()
                    body = payload(int(length))
                    bodies = [body] if count == "stream" else [b"%d " % n + body for n in range(int(count))]
                    return b"%d" % sum(publisher.publish(body, topic=topic) for body in bodies)
                if path == "/release":
                    release.set()
                elif path != "/echo":
                    events[path.encode()].put_nowait(b"asked")
                    try:
                        await (release if path == "/late" else asyncio.Event()).wait()
                    except asyncio.CancelledError:
                        events[path.encode()].put_nowait(b"canceled")
                        raise
                return request

            async def pull():
                async for message in puller:
                    events[b"/pull"].put_nowait(digest(message.body))

            for path in "/echo /refuse /silent /who /events /publish /release /late /wait".split():
                listener.replier(path, functools.partial(answer, path))
            trusted.replier("/who", functools.partial(answer, "/who"))
            pulling = asyncio.create_task(pull())
            at = [f"base={listener.url('/')[:-1]}", f"trusted={trusted.url('/')[:-1]}", "identity=client/identity.pem"]
            done = await asyncio.to_thread(processes.run, program("INTEROP_BIN"), "check", *at, *checks.split())
        await pulling
        return done.stdout.decode().splitlines()

    assert sorted(asyncio.run(main())) == sorted(f"ok {check}" for check in checks.split())
