"""The blocking endpoints. Each wraps its asyncio twin, whose documentation applies, and any thread may use it.

One background thread runs the connections of all of them, so they stay alive while the application
computes or sleeps.
"""

import abc
import asyncio
import concurrent.futures
import contextlib
import os
from collections.abc import Callable, Iterable
from types import TracebackType
from typing import Self

from ._background import Background, background
from ._blocking_streams import Exchange, Reader, Writer
from ._endpoints import AsyncPusher, AsyncRequester, AsyncSubscriber, _Dialler
from ._errors import ClosedError, WeidaError
from ._identity import Identity, Trust
from ._interrupt import passing_deadline, shorten
from ._message import DEFAULT_MAX_MESSAGE_BYTES, DEFAULT_TIMEOUT, Level, Message
from ._oneway import Receiver, Sender
from ._pair import AsyncPair
from ._queues import DEFAULT_CREDIT, AsyncConsumer, AsyncProducer, Delivery
from ._survey import Answer, AsyncSurveyor
from ._trace import Trace
from ._waiting import Signal

_MAX_SUBMITTED = 256
_MAX_SUBMITTED_BYTES = 16 << 20


class _Blocking[D: _Dialler]:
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
        self._inner, self._thread = inner, background(os.getpid())
        self._thread.run(inner.__aenter__())

    def close(self) -> None:
        with passing_deadline():
            self._thread.run(self._inner.close())

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        with contextlib.suppress(*([WeidaError] if error else [])):  # the first error is the one to see
            self.close()


def _next[T](recv: Callable[[], T]) -> T:
    try:
        return recv()
    except ClosedError:
        raise StopIteration from None


class BlockingSender(abc.ABC):
    _thread: Background

    @abc.abstractmethod
    def _sender(self) -> Sender: ...

    def send(
        self,
        body: bytes,
        *,
        topic: str = "",
        content_type: str = "",
        trace: Trace | None = None,
        timeout: float | None = DEFAULT_TIMEOUT,
    ) -> None:
        self._thread.run(
            self._sender().send(body, topic=topic, content_type=content_type, trace=trace, timeout=timeout)
        )

    def open(
        self,
        *,
        topic: str = "",
        content_type: str = "",
        trace: Trace | None = None,
        timeout: float | None = DEFAULT_TIMEOUT,
    ) -> Writer:
        writer = self._thread.run(
            self._sender().open(topic=topic, content_type=content_type, trace=trace, timeout=timeout)
        )
        return Writer()._wrap(self._thread, writer)

    def flush(self, timeout: float | None = DEFAULT_TIMEOUT) -> None:
        self._thread.run(self._sender().flush(timeout))


class BlockingReceiver(abc.ABC):
    _thread: Background

    @abc.abstractmethod
    def _receiver(self) -> Receiver: ...

    def recv(self, timeout: float | None = None) -> Message:
        return self._thread.run(self._receiver().recv(timeout))

    def recv_stream(self, timeout: float | None = None) -> Reader:
        return Reader()._wrap(self._thread, self._thread.run(self._receiver().recv_stream(timeout)))

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Message:
        return _next(self.recv)


class Requester(_Blocking[AsyncRequester]):
    """A blocking AsyncRequester."""

    _kind = AsyncRequester

    def request(
        self,
        body: bytes,
        *,
        topic: str = "",
        content_type: str = "",
        trace: Trace | None = None,
        timeout: float | None = DEFAULT_TIMEOUT,
    ) -> Message:
        return self._thread.run(
            self._inner.request(body, topic=topic, content_type=content_type, trace=trace, timeout=timeout)
        )

    def open(
        self,
        *,
        topic: str = "",
        content_type: str = "",
        trace: Trace | None = None,
        timeout: float | None = DEFAULT_TIMEOUT,
    ) -> Exchange:
        exchange = self._thread.run(
            self._inner.open(topic=topic, content_type=content_type, trace=trace, timeout=timeout)
        )
        return Exchange()._wrap(self._thread, exchange)


class Surveyor(_Blocking[AsyncSurveyor]):
    """A blocking AsyncSurveyor."""

    _kind = AsyncSurveyor

    def survey(
        self, body: bytes, *, timeout: float, topic: str = "", content_type: str = "", trace: Trace | None = None
    ) -> list[Answer]:
        return self._thread.run(
            self._inner.survey(body, timeout=timeout, topic=topic, content_type=content_type, trace=trace)
        )


class Pusher(_Blocking[AsyncPusher], BlockingSender):
    """A blocking AsyncPusher."""

    _kind = AsyncPusher

    def linger(self, timeout: float | None = DEFAULT_TIMEOUT) -> None:
        self._thread.run(self._inner.linger(timeout))

    def _sender(self) -> Sender:
        return self._inner


class Pair(_Blocking[AsyncPair], BlockingSender, BlockingReceiver):
    """A blocking AsyncPair."""

    def __init__(
        self,
        address: str,
        *,
        streaming: bool = False,
        identity: Identity | None = None,
        trust: Trust | None = None,
        connect_timeout: float | None = DEFAULT_TIMEOUT,
        max_message_bytes: int = DEFAULT_MAX_MESSAGE_BYTES,
    ) -> None:
        self._open(
            AsyncPair(
                address,
                streaming=streaming,
                identity=identity,
                trust=trust,
                connect_timeout=connect_timeout,
                max_message_bytes=max_message_bytes,
            )
        )

    def linger(self, timeout: float | None = DEFAULT_TIMEOUT) -> None:
        self._thread.run(self._inner.linger(timeout))

    def _sender(self) -> Sender:
        return self._inner

    def _receiver(self) -> Receiver:
        return self._inner


class Subscriber(_Blocking[AsyncSubscriber], BlockingReceiver):
    """A blocking AsyncSubscriber."""

    def __init__(
        self,
        address: str | Iterable[str],
        *,
        filters: str | Iterable[str] = "",
        streaming: bool = False,
        identity: Identity | None = None,
        trust: Trust | None = None,
        connect_timeout: float | None = DEFAULT_TIMEOUT,
        max_message_bytes: int = DEFAULT_MAX_MESSAGE_BYTES,
    ) -> None:
        self._open(
            AsyncSubscriber(
                address,
                filters=filters,
                streaming=streaming,
                identity=identity,
                trust=trust,
                connect_timeout=connect_timeout,
                max_message_bytes=max_message_bytes,
            )
        )

    @property
    def filter_count(self) -> int:
        return self._thread.call(lambda: self._inner.filter_count)

    def subscribe(self, filter: str) -> None:
        self._thread.call(lambda: self._inner.subscribe(filter))

    def unsubscribe(self, filter: str) -> None:
        self._thread.call(lambda: self._inner.unsubscribe(filter))

    def _receiver(self) -> Receiver:
        return self._inner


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
        trace: Trace | None = None,
        timeout: float | None = DEFAULT_TIMEOUT,
    ) -> Level:
        return self._thread.run(
            self._inner.send(body, id=id, topic=topic, content_type=content_type, trace=trace, timeout=timeout)
        )

    def submit(
        self,
        body: bytes,
        *,
        id: bytes | None = None,
        topic: str = "",
        content_type: str = "",
        trace: Trace | None = None,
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
            send = self._inner.send(body, id=id, topic=topic, content_type=content_type, trace=trace, timeout=timeout)
            task = asyncio.create_task(send)
            self._submitted[task] = size
            task.add_done_callback(done)

        self._thread.run(begin(len(body)))
        return outcome

    def close(self) -> None:
        """Waits for the outcomes of the submitted messages, and closes the connections."""
        try:
            self._thread.run(self._changed.within(shorten(None), lambda: not self._submitted))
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
        wait_for_queue: bool = False,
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
                wait_for_queue=wait_for_queue,
            )
        )

    def recv(self, timeout: float | None = None) -> Delivery:
        return self._thread.run(self._inner.recv(timeout))

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> Delivery:
        return _next(self.recv)
