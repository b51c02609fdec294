"""A listener, and the endpoints at its paths."""

import asyncio
import os
import socket
from collections.abc import Awaitable, Callable, Iterable
from types import TracebackType
from typing import Self

from . import _address, _udp, _unix, _unix_server
from ._backlog import Backlog
from ._bus import AsyncBus
from ._errors import ClosedError
from ._identity import Identity, Trust
from ._interrupt import passing_deadline, shorten
from ._link import Link
from ._message import DEFAULT_MAX_MESSAGE_BYTES, Message, check_path, check_positive
from ._oneway import Receiver
from ._pair import AsyncBoundPair
from ._publisher import AsyncPublisher
from ._quic import log
from ._replier import AsyncRequest, streaming_route, whole_route
from ._session import Route, Session
from ._waiting import Signal
from ._wire import Code

DEFAULT_MAX_CONNECTIONS = 256
DEFAULT_CONCURRENCY = 64
DEFAULT_CLOSE_TIMEOUT = 10.0
_GRACE = 0.1  # seconds in which streams that are on their way get refused instead of lost
_LINGER = 1.0


class AsyncListener:
    """Serves paths at a UDP address or a Unix socket. Create it while the event loop runs; it listens at once."""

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
        if address.startswith(_address.UNIX):
            raise ValueError("to listen on a Unix socket, call unix(FILE) instead")
        host, port = _address.split(address)
        self._prepare(identity, trust, max_connections)
        found = socket.getaddrinfo(host or "0.0.0.0", port, type=socket.SOCK_DGRAM)
        family, _, _, _, target = min(found, key=lambda info: info[0] != socket.AF_INET)
        self._server: _udp.Server | _unix_server.Server = _udp.Server(family, target, identity, self._accept)
        name = socket.gethostname() if target[0] in ("0.0.0.0", "::") else host
        self._base = f"weida://{identity.fingerprint}@{_address.join(name, self._server.port)}"

    @classmethod
    def unix(
        cls,
        file: str | os.PathLike[str],
        *,
        max_connections: int = DEFAULT_MAX_CONNECTIONS,
        users: Iterable[int] | None = None,
    ) -> Self:
        """Listens on a Unix socket. It replaces one that a dead process left.

        Only this user can connect or, if users is given, only the users with those ids.
        """
        path = _address.check_socket(os.path.abspath(file))
        listener = cls.__new__(cls)
        listener._prepare(None, None, max_connections)
        listener._server = _unix_server.Server(path, listener._accept, users)
        listener._base = _address.join_socket(path)
        return listener

    def _prepare(self, identity: Identity | None, trust: Trust | None, max_connections: int) -> None:
        self._trust, self._max_connections = trust, check_positive("max_connections", max_connections)
        self._identity = identity
        self._routes: dict[str, Route | None] = {}
        self._receivers: list[Receiver] = []
        self._pairs: list[AsyncBoundPair] = []
        self._buses: list[AsyncBus] = []
        # A closed connection counts until its messages are taken, so that max_connections bounds memory.
        self._sessions: dict[Session, Backlog] = {}
        self._changed = Signal()
        self._closed = False

    def url(self, path: str) -> str:
        """Returns the address at which peers reach a path. Over QUIC, it pins this listener's key."""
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
        self._register(path, whole_route(path, handler, concurrency, max_message_bytes))

    def stream_replier(
        self,
        path: str,
        handler: Callable[[AsyncRequest], Awaitable[bytes | Message | None]],
        *,
        concurrency: int = DEFAULT_CONCURRENCY,
    ) -> None:
        """Is like replier, but calls handler as soon as a request begins, whatever its size.

        The handler either returns the reply, or writes it with request.reply and returns None. An exception
        after the reply has begun makes the reply incomplete.
        """
        self._register(path, streaming_route(path, handler, concurrency))

    def puller(
        self, path: str, *, max_message_bytes: int = DEFAULT_MAX_MESSAGE_BYTES, streaming: bool = False
    ) -> AsyncPuller:
        """Receives the one-way messages for path. Unless it is streaming, it refuses and logs larger ones."""
        puller = AsyncPuller()
        puller._listen(max_message_bytes, streaming)
        self._register_receiver(path, puller)
        return puller

    def pair(
        self, path: str, *, max_message_bytes: int = DEFAULT_MAX_MESSAGE_BYTES, streaming: bool = False
    ) -> AsyncBoundPair:
        """Exchanges one-way messages with one AsyncPair at a time. It receives as a puller does."""
        pair = AsyncBoundPair()._open(self, path, max_message_bytes, streaming)
        self._register_receiver(path, pair)
        self._pairs.append(pair)
        pair._elect()
        return pair

    def bus(
        self,
        path: str,
        *,
        trust: Trust | None = None,
        max_message_bytes: int = DEFAULT_MAX_MESSAGE_BYTES,
        streaming: bool = False,
    ) -> AsyncBus:
        """Makes path a member of a bus. It receives as a puller does, and dials with this listener's identity.

        trust decides for the members' addresses that have no fingerprint.
        """
        bus = AsyncBus()._open(self._identity, trust, max_message_bytes, streaming)
        self._register_receiver(path, bus)
        self._buses.append(bus)
        return bus

    def publisher(self, path: str) -> AsyncPublisher:
        """Sends messages to the subscribers of path."""
        self._register(path, None)
        publisher = AsyncPublisher()
        publisher._listener, publisher._path = self, path
        return publisher

    async def close(self, timeout: float | None = DEFAULT_CLOSE_TIMEOUT) -> None:
        """Refuses new messages, waits up to timeout for handlers and published messages, and closes.

        A puller still returns the messages that it has. Ctrl-C shortens the default timeout, but no other.
        """
        self._closed = True
        self._changed.notify()

        def every(done: Callable[[Session, Backlog], bool]) -> Callable[[], bool]:
            return lambda: all(s.link.closure or done(s, backlog) for s, backlog in self._sessions.items())

        def patience() -> float | None:
            return shorten(timeout) if timeout is DEFAULT_CLOSE_TIMEOUT else timeout

        try:
            for session in list(self._sessions):
                # A session that is leaving refuses new messages, but those in the kernel already have receipts.
                if isinstance(session.link, _unix.Link):
                    session.link.catch_up()
                session.leave()
            with passing_deadline():
                await asyncio.gather(*(bus._close(patience()) for bus in self._buses))
            await self._changed.within(patience(), every(lambda s, b: s.flushed and not (s.handlers or b.messages)))
            await self._changed.within(shorten(_GRACE), every(lambda s, b: False))
            await self._changed.within(shorten(_LINGER), every(lambda s, b: s.peer_leaving and s.link.all_read()))
        finally:
            for link in [*self._server.handshaking, *(session.link for session in self._sessions)]:
                link.drain()
                link.close(Code.SHUTDOWN)
            self._server.close()
            for receiver in self._receivers:
                receiver._inbox.end(ClosedError("the listener is closed"))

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

    def _register_receiver(self, path: str, receiver: Receiver) -> None:
        self._register(path, receiver._route)
        self._receivers.append(receiver)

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
            self._sessions[session] = Backlog()
        return session in self._sessions

    def _session_changed(self, session: Session) -> None:
        if session.untrusted:
            log.info("refused a client: %s", session.untrusted)
        if session.finished:
            self._sessions.pop(session, None)
        elif backlog := self._sessions.get(session):
            backlog.pump(session)
        for pair in self._pairs:
            pair._elect()
        self._changed.notify()


class AsyncPuller(Receiver):
    """Receives one-way messages, each sender's in order. Senders wait while it is not read."""

    def __init__(self) -> None:
        self._listen(DEFAULT_MAX_MESSAGE_BYTES, streaming=False)
