"""server.py DIRECTORY CLIENT_FINGERPRINT

Offers the endpoints of weida/interop/server_test.go, over QUIC and a Unix socket, until its standard input ends.
"""

import asyncio
import collections
import contextlib
import logging
import sys

from payloads import digest, parts, payload

import weida


class Server:
    def __init__(self, listener):
        self.listener = listener
        self.events = collections.defaultdict(asyncio.Queue)
        self.released = asyncio.Event()
        self.publisher = listener.publisher("/topics")
        self.pair = listener.pair("/pair")
        self.bus = listener.bus("/bus")
        listener.stream_replier("/stream", self.stream)
        for name in "echo refuse silent wait late release who publish join".split():
            listener.replier("/" + name, getattr(self, name))
        listener.replier("/events", lambda request: self.events[request.body].get())
        for path in ("/survey/a", "/survey/b"):
            listener.replier(path, lambda request, path=path: asyncio.sleep(0, path.encode()))
        loops = [self.pull("/pull"), self.pull("/broken"), self.pull("/refusing"), self.echo_pair(), self.echo_bus()]
        self.loops = asyncio.gather(*loops)

    async def echo(self, request):
        return request

    async def stream(self, request):
        reply = request.reply()
        async for part in request:
            await reply.write(part)

    async def refuse(self, request):
        raise weida.ReplyError(2)

    async def silent(self, request):
        raise weida.ReplyError(5)

    async def wait(self, request):
        self.events[b"/wait"].put_nowait(b"asked")
        try:
            await asyncio.Event().wait()
        finally:
            self.events[b"/wait"].put_nowait(b"canceled")

    async def late(self, request):
        self.events[b"/late"].put_nowait(b"asked")
        await self.released.wait()
        return request

    async def release(self, request):
        self.released.set()
        return b""

    async def who(self, request):
        return (request.peer or "nobody").replace("uid:", "uid ").encode()

    async def publish(self, request):
        topic, count, length = request.body.decode().split()
        body = payload(int(length))
        if count != "stream":
            return b"%d" % sum(self.publisher.publish(b"%d " % n + body, topic=topic) for n in range(int(count)))

        # The checks read the message only after this reply, and it is larger than their window.
        publication = await self.publisher.open(topic=topic)

        async def write():
            async with publication:
                for part in parts(body):
                    await publication.write(part)

        self.publishing = asyncio.create_task(write())
        return b"%d" % len(publication._copies)

    async def join(self, request):
        await self.bus.connect(request.body.decode())
        return b""

    def pull(self, path):
        puller = self.listener.puller(path, streaming=True)
        events = self.events[path.encode()]

        async def read(message):
            if path == "/broken":
                events.put_nowait(b"begun")
            try:
                body = b"".join([part async for part in message])
                events.put_nowait(await asyncio.to_thread(digest, body))
            except weida.IncompleteError:
                events.put_nowait(b"broken off")

        async def loop():
            with contextlib.suppress(weida.ClosedError):
                while True:
                    async with await puller.recv_stream() as message:
                        if path != "/refusing":
                            await read(message)

        return loop()

    async def echo_pair(self):
        async for message in self.pair:
            await self.pair.send(message.body)

    async def echo_bus(self):
        async for message in self.bus:
            self.bus.send(message.body)


class Errors(logging.Handler):
    count = 0

    def emit(self, record):
        self.count += 1
        print(self.format(record), file=sys.stderr)


async def main():
    directory, client = sys.argv[1:]
    identity = weida.Identity.generate()
    listeners = {
        "quic": weida.AsyncListener("127.0.0.1:0", identity),
        "trusted": weida.AsyncListener("127.0.0.1:0", identity, trust=weida.Trust(client)),
        "unix": weida.AsyncListener.unix(f"{directory}/python.sock"),
    }
    servers = [Server(listener) for listener in listeners.values()]
    for name, listener in listeners.items():
        print(f"{name}={listener.url('/')[:-1]}")
    print("ready", flush=True)
    await asyncio.to_thread(sys.stdin.read)
    await asyncio.gather(*(listener.close() for listener in listeners.values()), *(s.loops for s in servers))


errors = Errors(logging.ERROR)
logging.getLogger().addHandler(errors)
asyncio.run(main())
sys.exit(errors.count > 0)
