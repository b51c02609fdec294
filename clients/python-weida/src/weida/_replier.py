"""The bound side of request and reply, which also answers surveys."""

import asyncio
from collections.abc import Awaitable, Callable

from . import _wire
from ._errors import ClosedError, ReplyError, WeidaError
from ._inbound import Arrival
from ._message import Message, check_positive, to_header, to_message, to_stream
from ._quic import log
from ._session import Route, Session
from ._streams import AsyncReader, AsyncWriter
from ._trace import Trace
from ._wire import ErrorCode

type _Answer = Callable[[Session, Arrival], Awaitable[None]]


class AsyncRequest(AsyncReader):
    """A request that may still be arriving."""

    _session: Session
    _stream: int
    _writer: AsyncWriter | None = None

    def reply(self, *, topic: str = "", content_type: str = "", trace: Trace | None = None) -> AsyncWriter:
        """Begins a reply that is written in parts. It is finished when the handler returns."""
        if self._writer:
            raise ClosedError("the reply has begun already")
        header = _wire.encode(to_header(None, topic, content_type, trace))
        self._writer = AsyncWriter()._open(self._session.open(self._stream, header))
        return self._writer


def whole_route(
    path: str, handler: Callable[[Message], Awaitable[bytes | Message]], concurrency: int, max_bytes: int
) -> Route:
    turns = asyncio.Semaphore(check_positive("concurrency", concurrency))

    async def answer(session: Session, arrival: Arrival) -> None:
        if arrival.body is None:
            raise ReplyError(ErrorCode.REJECTED.value, f"the request is larger than {max_bytes} bytes")
        async with turns:
            reply = await handler(to_message(arrival.header, arrival.body, session.peer))
        session.write(arrival.stream, _encode_reply(reply))

    return Route(True, check_positive("max_message_bytes", max_bytes), _Replier(path, answer).deliver)


def streaming_route(
    path: str, handler: Callable[[AsyncRequest], Awaitable[bytes | Message | None]], concurrency: int
) -> Route:
    turns = asyncio.Semaphore(check_positive("concurrency", concurrency))

    async def answer(session: Session, arrival: Arrival) -> None:
        assert arrival.payload
        request = AsyncRequest()._open(arrival.header, session.peer, arrival.payload, lambda size: None)
        request._session = session
        request._stream = arrival.stream
        try:
            async with turns:
                reply = await handler(request)
            if request._writer is None:
                session.write(arrival.stream, _encode_reply(b"" if reply is None else reply))
            elif reply is not None:
                raise TypeError("a handler that has begun a reply must return None")
            else:
                await request._writer.finish()
        except WeidaError:
            if session.link.can_write(arrival.stream):
                raise
            # The requester has gone, which is no fault of the handler.
        finally:
            if request._writer:
                request._writer.cancel()  # unless it is finished

    return Route(True, 0, _Replier(path, answer).deliver, streams=True)


def _encode_reply(reply: bytes | Message) -> bytes:
    reply = reply if isinstance(reply, Message) else Message(reply)
    return to_stream(None, reply.body, reply.topic, reply.content_type, reply.trace)


class _Replier:
    """Runs answer for each request, and makes sure that the requester hears something."""

    def __init__(self, path: str, answer: _Answer) -> None:
        self._path = path
        self._answer = answer

    def deliver(self, session: Session, arrival: Arrival) -> None:
        def release() -> None:
            if arrival.payload:
                arrival.payload.close()
            arrival.release()

        def done(_: object) -> None:
            del session.handlers[arrival.stream]
            session.write(arrival.stream, _wire.encode(_wire.Error(ErrorCode.NO_REPLY.value)))  # if it has none
            release()

        if not session.link.can_write(arrival.stream):  # the requester has given up already
            release()
            return
        session.handlers[arrival.stream] = asyncio.create_task(self._run(session, arrival))
        session.handlers[arrival.stream].add_done_callback(done)

    async def _run(self, session: Session, arrival: Arrival) -> None:
        try:
            await self._answer(session, arrival)
        except ReplyError as e:
            text = str(e.message).encode(errors="replace")[:1024].decode(errors="ignore")
            session.write(arrival.stream, _wire.encode(_wire.Error(int(e.code), text or None)))
        except Exception:
            log.exception("the handler of %s failed", self._path)
            session.write(arrival.stream, _wire.encode(_wire.Error(ErrorCode.INTERNAL.value)))
