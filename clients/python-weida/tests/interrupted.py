"""interrupted.py CASE TRANSPORT

Gets stuck, and prints a line. Its waits for closing are made so long that only Ctrl-C can end it.
"""

import asyncio
import contextlib
import signal
import sys
import threading
import time

import weida
from weida import _endpoints, _listener, _peers

FOREVER = 3600
_endpoints.DEFAULT_TIMEOUT = _peers._FLUSH_TIMEOUT = _peers._LINGER = _listener._LINGER = _listener._GRACE = FOREVER
signal.signal(signal.SIGINT, signal.default_int_handler)  # a background job ignores it
case, transport = sys.argv[1:]
listener = weida.Listener.unix("s") if transport == "unix" else weida.Listener("127.0.0.1:0", weida.Identity.generate())
handling = threading.Semaphore(0)
listener.puller("/unread", streaming=True)
listener.stream_replier("/upload", lambda request: handling.release() or b"".join(request))
listener.replier("/busy", lambda request: handling.release() or time.sleep(FOREVER))


def wait():
    print("stuck", flush=True)
    while True:
        time.sleep(0.1)


def stuck_pusher():
    pusher = weida.Pusher(listener.url("/unread"))
    pusher.send(bytes(2_000_000))
    return pusher


def without_with():
    exchange = weida.Requester(listener.url("/upload")).open()
    exchange.write(b"unfinished")
    handling.acquire()
    wait()


def nested():
    with (
        listener,
        stuck_pusher(),
        contextlib.closing(stuck_pusher()),
        weida.Producer(listener.url("/busy")) as producer,
    ):
        producer.submit(b"", timeout=None)
        handling.acquire()
        try:
            without_with()
        except KeyboardInterrupt:
            sys.exit(130)


async def with_asyncio():
    async with weida.AsyncListener.unix("other"), weida.AsyncPusher(listener.url("/unread")) as pusher:
        await pusher.send(bytes(2_000_000))
        print("stuck", flush=True)
        for _ in range(FOREVER):  # a signal that reaches another thread does not wake the loop
            await asyncio.sleep(1)


{"without_with": without_with, "nested": nested, "asyncio": lambda: asyncio.run(with_asyncio())}[case]()
