"""The blocking endpoints. Each wraps its asyncio twin, whose documentation applies, and any thread may use it.

One background thread runs the connections of all of them, so they stay alive while the application
computes or sleeps.
"""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextlib
import functools
import os
import threading
from collections.abc import Callable, Coroutine, Iterable
from types import TracebackType
from typing import Any, Generic, Self, TypeVar

from ._endpoints import AsyncPusher, AsyncRequester, AsyncSubscriber, _Dialler
from ._errors import ClosedError, WeidaError
from ._identity import Identity, Trust
from ._listener import (
    DEFAULT_CLOSE_TIMEOUT,
    DEFAULT_CONCURRENCY,
    DEFAULT_MAX_CONNECTIONS,
    AsyncListener,
    AsyncPublisher,
    AsyncPuller,
)
from ._message import DEFAULT_MAX_MESSAGE_BYTES, DEFAULT_TIMEOUT, Level, Message
from ._queues import DEFAULT_CREDIT, AsyncConsumer, AsyncProducer, Delivery
from ._waiting import Signal

T = TypeVar("T")
D = TypeVar("D", bound=_Dialler)
_MAX_SUBMITTED = 256
_MAX_SUBMITTED_BYTES = 16 << 20


class _Background:
    """An event loop on its own thread."""

    def __init__(self, pid: int) -> None:
        self._pid = pid
        self._loop = asyncio.new_event_loop()
        threading.Thread(target=self._loop.run_forever, name="weida", daemon=True).start()

    def start(self, work: Coroutine[Any, Any, T]) -> concurrent.futures.Future[T]:
        if os.getpid() != self._pid:
            work.close()
            raise ClosedError("the endpoint belongs to the parent process: create another after fork")
        if threading.current_thread().name == "weida":
            work.close()
            raise RuntimeError("a future's callback must not call an endpoint, because it runs on their thread")
        return asyncio.run_coroutine_threadsafe(work, self._loop)

    def run(self, work: Coroutine[Any, Any, T]) -> T:
        future = self.start(work)
        try:
            return future.result()
        finally:
            future.cancel()  # after Ctrl-C

    def call(self, function: Callable[[], T]) -> T:
        async def work() -> T:
            return function()

        return self.run(work())


_background = functools.cache(_Background)  # by process, because a fork has no threads


class _Blocking(Generic[D]):
    _kind: type[D]
    _inner: D

    def __init__(
        self,
        address: str | Iterable[str],
        *,
        identity: Identity | None = None,
        trust: Trust | None = None,
        connect_timeout: float | None = DEFAULT_TIMEOUT,
        max_message_bytes: int = DEFAULT_MAX_MESSAGE_BYTES,
    ) -> None:
        """Connects to one of the addresses, or raises ConnectError."""
        self._open(
            self._kind(
                address,
                identity=identity,
                trust=trust,
                connect_timeout=connect_timeout,
                max_message_bytes=max_message_bytes,
            )
        )

    def _open(self, inner: D) -> None:
        self._inner, self._thread = inner, _background(os.getpid())
        self._thread.run(inner.__aenter__())

    def close(self) -> None:
        self._thread.run(self._inner.close())

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        with contextlib.suppress(*([WeidaError] if error else [])):  # the first error is the one to see
            self.close()


def _next(recv: Callable[[], T]) -> T:
    try:
        return recv()
    except ClosedError:
        raise StopIteration from None


class Requester(_Blocking[AsyncRequester]):
    """A blocking AsyncRequester."""

    _kind = AsyncRequester

    def request(
        self, body: bytes, *, topic: str = "", content_type: str = "", timeout: float | None = DEFAULT_TIMEOUT
    ) -> Message:
        return self._thread.run(self._inner.request(body, topic=topic, content_type=content_type, timeout=timeout))


class Pusher(_Blocking[AsyncPusher]):
    """A blocking AsyncPusher."""

    _kind = AsyncPusher

    def send(
        self, body: bytes, *, topic: str = "", content_type: str = "", timeout: float | None = DEFAULT_TIMEOUT
    ) -> None:
        self._thread.run(self._inner.send(body, topic=topic, content_type=content_type, timeout=timeout))

    def flush(self, timeout: float | None = DEFAULT_TIMEOUT) -> None:
        self._thread.run(self._inner.flush(timeout))


class Subscriber(_Blocking[AsyncSubscriber]):
    """A blocking AsyncSubscriber."""

    def __init__(
        self,
        address: str | Iterable[str],
        *,
        filters: str | Iterable[str] = "",
        identity: Identity | None = None,
        trust: Trust | None = None,
        connect_timeout: float | None = DEFAULT_TIMEOUT,
        max_message_bytes: int = DEFAULT_MAX_MESSAGE_BYTES,
    ) -> None:
        self._open(
            AsyncSubscriber(
                address,
                filters=filters,
                identity=identity,
                trust=trust,
                connect_timeout=connect_timeout,
                max_message_bytes=max_message_bytes,
            )
        )

    def subscribe(self, filter: str) -> None:
        self._thread.call(lambda: self._inner.subscribe(filter))

    def unsubscribe(self, filter: str) -> None:
        self._thread.call(lambda: self._inner.unsubscribe(filter))

    def recv(self, timeout: float | None = None) -> Message:
        return self._thread.run(self._inner.recv(timeout))

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Message:
        return _next(self.recv)


class Producer(_Blocking[AsyncProducer]):
    """A blocking AsyncProducer."""

    _kind = AsyncProducer

    def _open(self, inner: AsyncProducer) -> None:
        self._submitted: dict[asyncio.Task[Level], int] = {}  # with their sizes
        self._changed = Signal()
        super()._open(inner)

    def send(
        self,
        body: bytes,
        *,
        id: bytes | None = None,
        topic: str = "",
        content_type: str = "",
        timeout: float | None = DEFAULT_TIMEOUT,
    ) -> Level:
        return self._thread.run(self._inner.send(body, id=id, topic=topic, content_type=content_type, timeout=timeout))

    def submit(
        self,
        body: bytes,
        *,
        id: bytes | None = None,
        topic: str = "",
        content_type: str = "",
        timeout: float | None = DEFAULT_TIMEOUT,
    ) -> concurrent.futures.Future[Level]:
        """Starts a send, and returns the future of its result, which cannot be cancelled.

        It blocks while 256 messages or 16 MiB have no outcome. A resent message can fall behind later ones.
        """
        outcome: concurrent.futures.Future[Level] = concurrent.futures.Future()
        outcome.set_running_or_notify_cancel()
        body = bytes(body) if isinstance(body, bytearray) else body  # the caller may reuse its buffer

        def has_room() -> bool:
            return len(self._submitted) < _MAX_SUBMITTED and sum(self._submitted.values()) < _MAX_SUBMITTED_BYTES

        def done(task: asyncio.Task[Level]) -> None:
            if error := task.exception():
                outcome.set_exception(error)
            else:
                outcome.set_result(task.result())
            del self._submitted[task]
            self._changed.notify()

        async def begin(size: int) -> None:
            await self._changed.until(has_room)
            send = self._inner.send(body, id=id, topic=topic, content_type=content_type, timeout=timeout)
            task = asyncio.create_task(send)
            self._submitted[task] = size
            task.add_done_callback(done)

        self._thread.run(begin(len(body)))
        return outcome

    def close(self) -> None:
        """Waits for the outcomes of the submitted messages, and closes the connections."""
        try:
            self._thread.run(self._changed.until(lambda: not self._submitted))
        finally:
            super().close()


class Consumer(_Blocking[AsyncConsumer]):
    """A blocking AsyncConsumer."""

    def __init__(
        self,
        address: str | Iterable[str],
        *,
        filter: str = "",
        credit: int = DEFAULT_CREDIT,
        identity: Identity | None = None,
        trust: Trust | None = None,
        connect_timeout: float | None = DEFAULT_TIMEOUT,
        max_message_bytes: int = DEFAULT_MAX_MESSAGE_BYTES,
    ) -> None:
        self._open(
            AsyncConsumer(
                address,
                filter=filter,
                credit=credit,
                identity=identity,
                trust=trust,
                connect_timeout=connect_timeout,
                max_message_bytes=max_message_bytes,
            )
        )

    def recv(self, timeout: float | None = None) -> Delivery:
        return self._thread.run(self._inner.recv(timeout))

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Delivery:
        return _next(self.recv)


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
        self._thread = _background(os.getpid())
        self._pools: list[concurrent.futures.Executor] = []
        self._inner = self._thread.call(
            lambda: AsyncListener(address, identity, trust=trust, max_connections=max_connections)
        )

    def url(self, path: str) -> str:
        return self._inner.url(path)

    def replier(
        self,
        path: str,
        handler: Callable[[Message], bytes | Message],
        *,
        concurrency: int = DEFAULT_CONCURRENCY,
        max_message_bytes: int = DEFAULT_MAX_MESSAGE_BYTES,
    ) -> None:
        """Calls handler on up to concurrency threads. A handler that has started is not cancelled."""
        pool = concurrent.futures.ThreadPoolExecutor(concurrency, "weida-handler")

        def call(request: Message) -> bytes | Message:
            try:
                return handler(request)
            except StopIteration as e:  # no future can hold it
                raise RuntimeError("the handler raised StopIteration") from e

        async def handle(request: Message) -> bytes | Message:
            return await asyncio.get_running_loop().run_in_executor(pool, call, request)

        self._thread.call(
            lambda: self._inner.replier(path, handle, concurrency=concurrency, max_message_bytes=max_message_bytes)
        )
        self._pools.append(pool)

    def puller(self, path: str, *, max_message_bytes: int = DEFAULT_MAX_MESSAGE_BYTES) -> Puller:
        puller = Puller()
        puller._thread = self._thread
        puller._inner = self._thread.call(lambda: self._inner.puller(path, max_message_bytes=max_message_bytes))
        return puller

    def publisher(self, path: str) -> Publisher:
        publisher = Publisher()
        publisher._thread, publisher._inner = self._thread, self._thread.call(lambda: self._inner.publisher(path))
        return publisher

    def close(self, timeout: float | None = DEFAULT_CLOSE_TIMEOUT) -> None:
        self._thread.run(self._inner.close(timeout))
        for pool in self._pools:
            pool.shutdown(wait=False)

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()


class Puller:
    """A blocking AsyncPuller."""

    _thread: _Background
    _inner: AsyncPuller

    def recv(self, timeout: float | None = None) -> Message:
        return self._thread.run(self._inner.recv(timeout))

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Message:
        return _next(self.recv)


class Publisher:
    """A blocking AsyncPublisher."""

    _thread: _Background
    _inner: AsyncPublisher

    @property
    def dropped(self) -> int:
        return self._inner.dropped

    def publish(self, body: bytes, *, topic: str = "", content_type: str = "") -> int:
        return self._thread.call(lambda: self._inner.publish(body, topic=topic, content_type=content_type))

    def wait_for_subscribers(self, count: int = 1, timeout: float | None = None) -> None:
        self._thread.run(self._inner.wait_for_subscribers(count, timeout))
