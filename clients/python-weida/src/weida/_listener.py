"""The bound sides of request and reply, push and pull, and publish and subscribe."""

from __future__ import annotations

import asyncio
import collections
import socket
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from types import TracebackType
from typing import Self

from . import _address, _udp, _wire
from ._endpoints import inbox_route, take
from ._errors import ClosedError, ReplyError
from ._identity import Identity, Trust
from ._inbound import Arrival
from ._message import DEFAULT_MAX_MESSAGE_BYTES, Message, check_path, check_positive, to_message, to_stream
from ._quic import Link, log
from ._session import Route, Session
from ._waiting import Inbox, Signal
from ._wire import Code, ErrorCode

DEFAULT_MAX_CONNECTIONS = 256
DEFAULT_CONCURRENCY = 64
DEFAULT_CLOSE_TIMEOUT = 10.0
_BACKLOG_BYTES = 8 << 20  # for each subscriber
_OVERHEAD = 256  # bytes that each message counts beyond its own
_GRACE = 0.1  # seconds in which streams that are on their way get refused instead of lost
_LINGER = 1.0


@dataclass
class _Backlog:
    """The published messages that wait for room on a connection."""

    messages: collections.deque[bytes] = field(default_factory=collections.deque)
    size: int = 0

    def offer(self, data: bytes) -> bool:
        """Adds a message if it fits. A message of any size fits an empty backlog."""
        if self.messages and self.size + len(data) + _OVERHEAD > _BACKLOG_BYTES:
            return False
        self.messages.append(data)
        self.size += len(data) + _OVERHEAD
        return True

    def pump(self, session: Session) -> None:
        while self.messages and session.has_room(one_way=True):
            data = self.messages.popleft()
            self.size -= len(data) + _OVERHEAD
            session.send(data)


class AsyncListener:
    """Serves paths at a UDP address. Create it while the event loop runs; it listens at once."""

    def __init__(
        self,
        address: str,
        identity: Identity,
        *,
        trust: Trust | None = None,
        max_connections: int = DEFAULT_MAX_CONNECTIONS,
    ) -> None:
        """address is host:port. No host means every IPv4 interface, and port 0 a free port.

        With trust, only those clients may connect. Without it anybody may, and a client that presents
        a key is still named in Message.peer.
        """
        host, port = _address.split(address)
        self._trust, self._max_connections = trust, check_positive("max_connections", max_connections)
        self._routes: dict[str, Route | None] = {}
        self._inboxes: list[Inbox[tuple[Session, Arrival]]] = []
        # A closed connection counts until its messages are taken, so that max_connections bounds memory.
        self._sessions: dict[Session, _Backlog] = {}
        self._changed = Signal()
        self._closed = False
        found = socket.getaddrinfo(host or "0.0.0.0", port, type=socket.SOCK_DGRAM)
        family, _, _, _, target = min(found, key=lambda info: info[0] != socket.AF_INET)
        self._server = _udp.Server(family, target, identity, self._accept)
        name = socket.gethostname() if target[0] in ("0.0.0.0", "::") else host
        self._base = f"weida://{identity.fingerprint}@{_address.join(name, self._server.port)}"

    def url(self, path: str) -> str:
        """Returns the address at which peers reach a path. It pins this listener's key."""
        return self._base + check_path(path)

    def replier(
        self,
        path: str,
        handler: Callable[[Message], Awaitable[bytes | Message]],
        *,
        concurrency: int = DEFAULT_CONCURRENCY,
        max_message_bytes: int = DEFAULT_MAX_MESSAGE_BYTES,
    ) -> None:
        """Answers each request to path with the result of handler, for up to concurrency requests at a time.

        The handler is cancelled when its requester gives up or disconnects. A ReplyError is sent to the
        requester. Any other exception is logged, and the requester gets UnknownOutcomeError.
        """
        turns = asyncio.Semaphore(check_positive("concurrency", concurrency))

        async def answer(session: Session, arrival: Arrival) -> None:
            try:
                if arrival.body is None:
                    raise ReplyError(ErrorCode.REJECTED.value, f"the request is larger than {max_message_bytes} bytes")
                async with turns:
                    reply = await handler(to_message(arrival.header, arrival.body, session.peer))
                reply = reply if isinstance(reply, Message) else Message(reply)
                data = to_stream(None, reply.body, reply.topic, reply.content_type)
            except ReplyError as e:
                text = str(e.message).encode(errors="replace")[:1024].decode(errors="ignore")
                data = _wire.encode(_wire.Error(int(e.code), text or None))
            except Exception:
                log.exception("the handler of %s failed", path)
                data = _wire.encode(_wire.Error(ErrorCode.INTERNAL.value))
            session.write(arrival.stream, data)

        def deliver(session: Session, arrival: Arrival) -> None:
            def done(_: object) -> None:
                del session.handlers[arrival.stream]
                session.write(arrival.stream, _wire.encode(_wire.Error(ErrorCode.NO_REPLY.value)))  # if it has none
                arrival.release()

            if not session.link.can_write(arrival.stream):  # the requester has given up already
                arrival.release()
                return
            session.handlers[arrival.stream] = asyncio.create_task(answer(session, arrival))
            session.handlers[arrival.stream].add_done_callback(done)

        self._register(path, Route(True, check_positive("max_message_bytes", max_message_bytes), deliver))

    def puller(self, path: str, *, max_message_bytes: int = DEFAULT_MAX_MESSAGE_BYTES) -> AsyncPuller:
        """Receives the one-way messages for path. It refuses and logs larger ones."""
        puller = AsyncPuller()
        self._register(path, inbox_route(puller._inbox, check_positive("max_message_bytes", max_message_bytes)))
        self._inboxes.append(puller._inbox)
        return puller

    def publisher(self, path: str) -> AsyncPublisher:
        """Sends messages to the subscribers of path."""
        self._register(path, None)
        publisher = AsyncPublisher()
        publisher._listener, publisher._path = self, path
        return publisher

    async def close(self, timeout: float | None = DEFAULT_CLOSE_TIMEOUT) -> None:
        """Refuses new messages, waits up to timeout for handlers and published messages, and closes.

        A puller still returns the messages that it has.
        """
        self._closed = True
        self._changed.notify()

        def every(done: Callable[[Session, _Backlog], bool]) -> Callable[[], bool]:
            return lambda: all(s.link.closure or done(s, backlog) for s, backlog in self._sessions.items())

        try:
            for session in self._sessions:
                session.leave()
            await self._changed.within(timeout, every(lambda s, b: s.flushed and not (s.handlers or b.messages)))
            await self._changed.within(_GRACE, every(lambda s, b: False))
            await self._changed.within(_LINGER, every(lambda s, b: s.peer_leaving and s.link.all_read()))
        finally:
            for link in [*self._server.handshaking, *(session.link for session in self._sessions)]:
                link.close(Code.SHUTDOWN)
            self._server.close()
            for inbox in self._inboxes:
                inbox.end(ClosedError("the listener is closed"))

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self.close()

    def _check_open(self) -> None:
        if self._closed:
            raise ClosedError("the listener is closed")

    def _register(self, path: str, route: Route | None) -> None:
        self._check_open()
        if check_path(path) in self._routes:
            raise ValueError(f"{path} is already in use")
        self._routes[path] = route

    def _accept(self, link: Link) -> None:
        session = Session(link, self._trust, None, self._session_changed)
        session.routes, session.admit = self._routes, lambda: self._admit(session)

    def _admit(self, session: Session) -> bool:
        self._server.handshaking.discard(session.link)
        if self._closed:
            session.link.close(Code.SHUTDOWN)
        elif len(self._sessions) >= self._max_connections:
            session.link.close(Code.LIMIT_EXCEEDED, "too many connections")
        else:
            self._sessions[session] = _Backlog()
        return session in self._sessions

    def _session_changed(self, session: Session) -> None:
        if session.untrusted:
            log.info("refused a client: %s", session.untrusted)
        if session.finished:
            self._sessions.pop(session, None)
        elif backlog := self._sessions.get(session):
            backlog.pump(session)
        self._changed.notify()


class AsyncPuller:
    """Receives one-way messages, each sender's in order. Senders wait while it is not read."""

    def __init__(self) -> None:
        self._inbox: Inbox[tuple[Session, Arrival]] = Inbox()

    async def recv(self, timeout: float | None = None) -> Message:
        """Returns the next message, or raises TimeoutError."""
        return await take(self._inbox, timeout)

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Message:
        try:
            return await self.recv()
        except ClosedError:
            raise StopAsyncIteration from None


class AsyncPublisher:
    """Sends messages to subscribers, and never waits for one."""

    _listener: AsyncListener
    _path: str
    _dropped = 0

    @property
    def dropped(self) -> int:
        """How many copies were dropped because their subscriber was 8 MiB behind."""
        return self._dropped

    def _subscribers(self, topic: str | None) -> list[Session]:
        return [
            session
            for session in self._listener._sessions
            if not session.link.closure
            and any(path == self._path and (topic is None or _wire.matches(f, topic)) for path, f in session.filters)
        ]

    def publish(self, body: bytes, *, topic: str = "", content_type: str = "") -> int:
        """Queues a copy for each subscriber with a matching filter, and returns how many it queued."""
        self._listener._check_open()
        data, copies = to_stream(self._path, body, topic, content_type), 0
        for session in self._subscribers(topic):
            backlog = self._listener._sessions[session]
            if backlog.offer(data):
                backlog.pump(session)
                copies += 1
            else:
                self._dropped += 1
        return copies

    async def wait_for_subscribers(self, count: int = 1, timeout: float | None = None) -> None:
        """Waits until count peers have subscribed, or raises TimeoutError. Earlier messages would miss them."""
        listener = self._listener
        if not await listener._changed.within(
            timeout, lambda: listener._closed or len(self._subscribers(None)) >= count
        ):
            raise TimeoutError(f"fewer than {count} subscribers after {timeout} s")
        listener._check_open()
