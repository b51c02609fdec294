"""The blocking twins of a listener and its endpoints."""

import asyncio
import os
from collections.abc import Awaitable, Callable, Iterable
from types import TracebackType
from typing import Self

from ._background import Twin, background
from ._blocking import BlockingReceiver, BlockingSender
from ._blocking_streams import Publication, Request
from ._bus import AsyncBus
from ._handler_pool import HandlerPool
from ._identity import Identity, Trust
from ._interrupt import current_deadline, passing_deadline
from ._listener import DEFAULT_CLOSE_TIMEOUT, DEFAULT_CONCURRENCY, DEFAULT_MAX_CONNECTIONS, AsyncListener, AsyncPuller
from ._message import DEFAULT_MAX_MESSAGE_BYTES, DEFAULT_TIMEOUT, Message
from ._oneway import Receiver, Sender
from ._pair import AsyncBoundPair
from ._publisher import AsyncPublisher
from ._trace import Trace


class Listener:
    """A blocking AsyncListener."""

    def __init__(
        self,
        address: str,
        identity: Identity,
        *,
        trust: Trust | None = None,
        max_connections: int = DEFAULT_MAX_CONNECTIONS,
    ) -> None:
        self._open(lambda: AsyncListener(address, identity, trust=trust, max_connections=max_connections))

    @classmethod
    def unix(
        cls,
        file: str | os.PathLike[str],
        *,
        max_connections: int = DEFAULT_MAX_CONNECTIONS,
        users: Iterable[int] | None = None,
    ) -> Self:
        listener = cls.__new__(cls)
        listener._open(lambda: AsyncListener.unix(file, max_connections=max_connections, users=users))
        return listener

    def _open(self, listen: Callable[[], AsyncListener]) -> None:
        self._thread = background(os.getpid())
        self._pools: list[HandlerPool] = []
        self._inner = self._thread.call(listen)

    def url(self, path: str) -> str:
        return self._inner.url(path)

    def _on_threads[A, R](self, handler: Callable[[A], R], concurrency: int) -> Callable[[A], Awaitable[R]]:
        pool = HandlerPool(concurrency)
        self._pools.append(pool)

        def call(request: A) -> R:
            try:
                return handler(request)
            except StopIteration as e:  # no future can hold it
                raise RuntimeError("the handler raised StopIteration") from e

        return lambda request: asyncio.wrap_future(pool.submit(lambda: call(request)))

    def replier(
        self,
        path: str,
        handler: Callable[[Message], bytes | Message],
        *,
        concurrency: int = DEFAULT_CONCURRENCY,
        max_message_bytes: int = DEFAULT_MAX_MESSAGE_BYTES,
    ) -> None:
        """Calls handler on up to concurrency threads. A handler that has started is not cancelled."""
        handle = self._on_threads(handler, concurrency)
        self._thread.call(
            lambda: self._inner.replier(path, handle, concurrency=concurrency, max_message_bytes=max_message_bytes)
        )

    def stream_replier(
        self,
        path: str,
        handler: Callable[[Request], bytes | Message | None],
        *,
        concurrency: int = DEFAULT_CONCURRENCY,
    ) -> None:
        """Calls handler on up to concurrency threads. If its requester gives up, its reads and writes raise."""
        handle = self._on_threads(handler, concurrency)
        self._thread.call(
            lambda: self._inner.stream_replier(
                path, lambda request: handle(Request()._wrap(self._thread, request)), concurrency=concurrency
            )
        )

    def puller(
        self, path: str, *, max_message_bytes: int = DEFAULT_MAX_MESSAGE_BYTES, streaming: bool = False
    ) -> Puller:
        inner = self._thread.call(
            lambda: self._inner.puller(path, max_message_bytes=max_message_bytes, streaming=streaming)
        )
        return Puller()._wrap(self._thread, inner)

    def pair(
        self, path: str, *, max_message_bytes: int = DEFAULT_MAX_MESSAGE_BYTES, streaming: bool = False
    ) -> BoundPair:
        inner = self._thread.call(
            lambda: self._inner.pair(path, max_message_bytes=max_message_bytes, streaming=streaming)
        )
        return BoundPair()._wrap(self._thread, inner)

    def bus(
        self,
        path: str,
        *,
        trust: Trust | None = None,
        max_message_bytes: int = DEFAULT_MAX_MESSAGE_BYTES,
        streaming: bool = False,
    ) -> Bus:
        inner = self._thread.call(
            lambda: self._inner.bus(path, trust=trust, max_message_bytes=max_message_bytes, streaming=streaming)
        )
        return Bus()._wrap(self._thread, inner)

    def publisher(self, path: str) -> Publisher:
        return Publisher()._wrap(self._thread, self._thread.call(lambda: self._inner.publisher(path)))

    def close(self, timeout: float | None = DEFAULT_CLOSE_TIMEOUT) -> None:
        try:
            with passing_deadline():
                self._thread.run(self._inner.close(timeout))
        finally:
            for pool in self._pools:
                pool.close(current_deadline())

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()


class Puller(Twin[AsyncPuller], BlockingReceiver):
    """A blocking AsyncPuller."""

    def _receiver(self) -> Receiver:
        return self._inner


class BoundPair(Twin[AsyncBoundPair], BlockingSender, BlockingReceiver):
    """A blocking AsyncBoundPair."""

    def _sender(self) -> Sender:
        return self._inner

    def _receiver(self) -> Receiver:
        return self._inner


class Bus(Twin[AsyncBus], BlockingReceiver):
    """A blocking AsyncBus."""

    def _receiver(self) -> Receiver:
        return self._inner

    @property
    def dropped(self) -> int:
        return self._inner.dropped

    def connect(self, address: str, timeout: float | None = DEFAULT_TIMEOUT) -> None:
        self._thread.run(self._inner.connect(address, timeout))

    def send(self, body: bytes, *, topic: str = "", content_type: str = "", trace: Trace | None = None) -> int:
        return self._thread.call(lambda: self._inner.send(body, topic=topic, content_type=content_type, trace=trace))


class Publisher(Twin[AsyncPublisher]):
    """A blocking AsyncPublisher."""

    @property
    def dropped(self) -> int:
        return self._inner.dropped

    @property
    def filter_count(self) -> int:
        return self._thread.call(lambda: self._inner.filter_count)

    def publish(self, body: bytes, *, topic: str = "", content_type: str = "", trace: Trace | None = None) -> int:
        return self._thread.call(lambda: self._inner.publish(body, topic=topic, content_type=content_type, trace=trace))

    def open(
        self,
        *,
        topic: str = "",
        content_type: str = "",
        trace: Trace | None = None,
        timeout: float | None = DEFAULT_TIMEOUT,
    ) -> Publication:
        publication = self._thread.run(
            self._inner.open(topic=topic, content_type=content_type, trace=trace, timeout=timeout)
        )
        return Publication()._wrap(self._thread, publication)

    def wait_for_subscribers(self, count: int = 1, timeout: float | None = None) -> None:
        self._thread.run(self._inner.wait_for_subscribers(count, timeout))
