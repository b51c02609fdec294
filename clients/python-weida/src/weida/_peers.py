"""The connections of a dialing endpoint (docs/weida/protocol.md, "Silence" and "Redialing")."""

import asyncio
import copy
import itertools
import random
import socket
import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Any

from . import _address, _udp, _unix
from ._errors import ClosedError, ConnectError, UntrustedError, WeidaError
from ._identity import Identity, Trust
from ._interrupt import shorten
from ._quic import log
from ._session import Session, describe
from ._waiting import Signal
from ._wire import Code

_FIRST_BACKOFF, _MAX_BACKOFF = 0.1, 1.0
_ATTEMPT_TIMEOUT = 2.0  # every fourth attempt gets five times that, for slow paths and busy peers
_STAGGER = 0.25  # between the addresses of a name
_FLUSH_TIMEOUT = 5.0
_LINGER = 1.0


def backoff(attempt: int) -> float:
    """Returns the seconds to wait after a failed attempt. The first is number 1."""
    return min(_MAX_BACKOFF, _FIRST_BACKOFF * (1 << min(attempt - 1, 8))) * random.uniform(0.5, 1)


class _Permanent(Exception):
    """Wraps an error that redialling cannot cure."""


@dataclass
class Slot:
    """An address and its current connection."""

    text: str  # the address as it was given
    address: _address.Address
    trust: Trust | None  # None for a Unix socket
    session: Session | None = None
    error: WeidaError | None = None  # why there is no usable session
    given_up: bool = False


class Peers:
    """Keeps a connection to each address, and takes turns among them."""

    def __init__(self, addresses: str | Iterable[str], identity: Identity | None, trust: Trust | None) -> None:
        # attach prepares a new session, before it is used. It gets the path of its address.
        self.attach: Callable[[Session, str], None] | None = None
        self.detach: Callable[[Session], None] = lambda session: None
        self.progressed: Callable[[Session], None] = lambda session: None
        self.close_code: Callable[[Session], Code] = lambda session: Code.NO_ERROR
        self.ended: Callable[[WeidaError], None] = lambda error: None  # no connection will follow
        self.capabilities: list[int] = []  # further codes for each HELLO
        self.paths: dict[Session, str] = {}  # the attached sessions that are still open
        self.changed = Signal()
        self._identity = identity
        self.slots: list[Slot] = []
        for text in [addresses] if isinstance(addresses, str) else addresses:
            address = _address.parse(text)
            accepted = Trust(address.pin) if address.pin else trust
            if accepted is None and not address.socket:
                raise ValueError(f"{address}: put the server's fingerprint in the address, or pass trust")
            self.slots.append(Slot(text, address, None if address.socket else accepted))
        if not self.slots:
            raise ValueError("there is no address")
        self._tasks: list[asyncio.Task[None]] = []
        self._turn = asyncio.Lock()  # callers get their sessions in order
        self._rotation = 0
        self._end: WeidaError | None = None

    def start(self) -> None:
        if not self._tasks and not self._end:
            self._tasks = [asyncio.create_task(self._maintain(slot)) for slot in self.slots]

    def check_open(self) -> None:
        if self._end:
            raise copy.copy(self._end)

    def usable(self) -> list[Session]:
        return [slot.session for slot in self.slots if slot.session and slot.session.usable]

    def unreachable(self, seconds: float | None) -> ConnectError:
        """Returns the error of a call that has waited in vain."""
        if self.usable():
            return ConnectError(f"not sent within {seconds} s: the peer is not taking messages")
        causes = "; ".join(str(slot.error or f"{slot.address}: no answer") for slot in self.slots)
        return ConnectError(f"not connected within {seconds} s: {causes}")

    async def connect(self, seconds: float | None) -> None:
        self.start()
        if not await self.changed.within(seconds, lambda: self._end or self.paths):
            raise self.unreachable(seconds)
        self.check_open()

    async def pick(self, one_way: bool) -> tuple[Session, str]:
        """Waits for a session with room for a message, and returns it with its path. Use it before any await."""

        def ready() -> list[Session]:
            return [session for session in self.usable() if session.has_room(one_way)]

        self.start()
        async with self._turn:
            await self.changed.until(lambda: self._end or ready())
        self.check_open()
        sessions = ready()
        self._rotation += 1
        session = sessions[self._rotation % len(sessions)]
        return session, self.paths[session]

    def unread(self) -> bool:
        """Reports whether a connected peer has yet to read a one-way stream."""
        return not all(session.link.all_read() for session in self.paths)

    async def close(self) -> bool:
        """Waits briefly for the peers to read what was sent, because closing can discard it, and closes.

        It reports whether something was still unread.
        """
        self._finish(ClosedError("the endpoint is closed"))
        for task in self._tasks:
            task.cancel()

        def every(done: Callable[[Session], bool]) -> Callable[[], bool]:
            return lambda: all(session.link.silent or done(session) for session in self.paths)

        try:
            await self.changed.within(shorten(_FLUSH_TIMEOUT), every(lambda session: session.flushed))
            await self.changed.within(shorten(_LINGER), every(lambda session: session.link.all_read()))
            left_unread = self.unread()
        finally:
            for session in list(self.paths):
                session.link.drain()
                session.link.close(self.close_code(session))
        await asyncio.gather(*self._tasks, return_exceptions=True)
        return left_unread

    def _finish(self, error: WeidaError) -> None:
        self._end = error
        self.ended(error)
        self.changed.notify()

    def _session_changed(self, session: Session) -> None:
        if session.link.closure and self.paths.pop(session, None):
            self.detach(session)
        self.progressed(session)
        self.changed.notify()

    async def _maintain(self, slot: Slot) -> None:
        """Keeps slot connected until it is cancelled or gives up."""
        failures = 0
        while True:
            try:
                began = time.monotonic()
                dial = self._dial_local if slot.address.socket else self._dial
                session = await dial(slot, _ATTEMPT_TIMEOUT * (5 if failures % 4 == 3 else 1))
                await self._use(slot, session)
                failures = 1 if time.monotonic() - began > _MAX_BACKOFF else failures + 1
            except ConnectError as e:
                slot.error, failures = e, failures + 1
                self.changed.notify()
            except _Permanent as e:
                slot.error, slot.given_up = e.args[0], True
                if slot.session:
                    slot.session.link.close(Code.NO_ERROR)
                if all(other.given_up for other in self.slots):
                    self._finish(e.args[0])
                else:
                    log.warning("giving up an address: %s", slot.error)
                    self.changed.notify()
                return
            await asyncio.sleep(backoff(failures))

    async def _use(self, slot: Slot, session: Session) -> None:
        """Puts a new session in its slot, and returns when the address should be dialled again."""
        old = slot.session
        if old and not old.link.closure and not old.peer_leaving:
            # The address answers. If the silent connection still does not, the peer has restarted or moved.
            try:
                old.link.ping()
                await self.changed.within(max(_STAGGER, 4 * old.link.rtt), lambda: old.usable or old.link.closure)
            except asyncio.CancelledError:
                session.link.close(Code.NO_ERROR)
                raise
            if old.usable:
                session.link.close(Code.NO_ERROR)
                session = old
            else:
                old.link.close(Code.NO_ERROR, "the peer has restarted")
        if session is not old and not session.link.closure:
            assert session.peer
            slot.session = session
            if slot.trust:
                slot.trust = Trust(session.peer)  # a redial must find the same key
            self.paths[session] = slot.address.path
            if self.attach:
                self.attach(session, slot.address.path)
            log.info("connected to %s", slot.address)
            self.changed.notify()
        await self.changed.until(lambda: not session.usable)
        if session.link.silent and not self.attach and self.usable():  # its callers can fail over
            session.link.close(Code.NO_ERROR, "the peer is silent")
        why = session.link.closure
        state = "the peer is shutting down" if session.peer_leaving else "the peer does not answer"
        slot.error = ConnectError(f"{slot.address}: {describe(why) if why else state}")
        log.info("reconnecting: %s", slot.error)
        # An application that takes no messages must not collect those of ever more connections.
        await self.changed.until(lambda: not old or old is session or not old.link.closure or old.finished)

    async def _dial_local(self, slot: Slot, seconds: float) -> Session:
        """Returns a session over a Unix socket that has negotiated."""
        assert slot.address.socket
        try:
            async with asyncio.timeout(seconds):
                link = await _unix.dial(slot.address.socket)
        except OSError as e:
            raise ConnectError(f"{slot.address}: {str(e) or 'no answer'}") from None
        session = Session(link, None, None, self._session_changed)
        session.capabilities = self.capabilities
        try:
            await self.changed.within(seconds, lambda: session.usable or link.closure)
        except asyncio.CancelledError:
            link.close(Code.NO_ERROR)
            raise
        if session.usable:
            return session
        why = link.closure
        link.close(Code.NO_ERROR)
        # A socket carries no reason, so a failed negotiation cannot be told from a late HELLO, and is retried.
        raise ConnectError(f"{slot.address}: {describe(why) if why else 'no answer'}")

    async def _dial(self, slot: Slot, seconds: float) -> Session:
        """Races the addresses of a name, and returns the first session that has negotiated."""
        address, attempts, winner = slot.address, list[Session](), None
        problem = "no answer: check that the peer is running and that no firewall blocks UDP"

        def settled() -> bool:
            return any(s.usable for s in attempts) or all(s.link.closure for s in attempts)

        try:
            for family, target in await _resolve(address):
                try:
                    link = _udp.dial(family, target, address.host, self._identity)
                except OSError as e:
                    problem = str(e)
                    continue
                session = Session(link, slot.trust, address.host, self._session_changed)
                session.capabilities = self.capabilities
                attempts.append(session)
                await self.changed.within(_STAGGER, settled)
                if any(s.usable for s in attempts):
                    break
            await self.changed.within(seconds, settled)
            if winner := next((s for s in attempts if s.usable), None):
                return winner
            for s in attempts:
                if s.untrusted:
                    raise _Permanent(UntrustedError(f"{address}: {s.untrusted}", s.untrusted.fingerprint))
                if why := s.link.closure:
                    problem = describe(why)
                    if why.tls:
                        raise _Permanent(ConnectError(f"{address}: {problem}; does the peer trust this identity?"))
                    if why.code == Code.NEGOTIATION_FAILED and "time" not in why.reason:  # not a late HELLO
                        raise _Permanent(ConnectError(f"{address}: {problem}"))
            raise ConnectError(f"{address}: {problem}")
        finally:
            for s in attempts:
                if s is not winner:
                    s.link.close(Code.NO_ERROR)


async def _resolve(address: _address.Address) -> list[tuple[int, Any]]:
    """Returns the families and socket addresses of a host, with the families alternating."""
    try:
        try:  # an IP address needs no thread
            found = socket.getaddrinfo(address.host, address.port, 0, socket.SOCK_DGRAM, 0, socket.AI_NUMERICHOST)
        except socket.gaierror:
            found = await asyncio.get_running_loop().getaddrinfo(address.host, address.port, type=socket.SOCK_DGRAM)
    except OSError as e:
        raise ConnectError(f"{address}: {e}") from None
    families: dict[int, list[tuple[int, Any]]] = {}
    for family, _, _, _, target in found:
        families.setdefault(family, []).append((family, target))
    return [pair for row in itertools.zip_longest(*families.values()) for pair in row if pair]
