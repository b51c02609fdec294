"""A member of a bus: a full mesh in which each member binds a path and dials the others."""

import asyncio
import dataclasses
from typing import Self

from ._backlog import Backlog
from ._errors import ClosedError
from ._identity import Identity, Trust
from ._message import DEFAULT_TIMEOUT, whole_header
from ._oneway import Receiver
from ._peers import Peers
from ._session import Session
from ._trace import Trace


class AsyncBus(Receiver):
    """Sends to the members that it has dialled, and never waits for one. It relays nothing."""

    def _open(self, identity: Identity | None, trust: Trust | None, max_bytes: int, streaming: bool) -> Self:
        self._identity = identity
        self._trust = trust
        self._members: dict[str, Peers] = {}  # by address
        self._backlogs: dict[Session, Backlog] = {}
        self._dropped = 0
        self._closed = False
        self._listen(max_bytes, streaming)
        return self

    @property
    def dropped(self) -> int:
        """How many copies were dropped because their member was down or 8 MiB behind."""
        return self._dropped

    async def connect(self, address: str, timeout: float | None = DEFAULT_TIMEOUT) -> None:
        """Adds a member and waits for the connection, or raises ConnectError. Later it reconnects by itself."""
        self._check_open()
        if address not in self._members:
            self._members[address] = Peers(address, self._identity, self._trust)
            self._members[address].progressed = self._progressed
        member = self._members[address]
        try:
            await member.connect(timeout)
        except BaseException:
            self._members.pop(address, None)
            await member.close()
            raise

    def send(self, body: bytes, *, topic: str = "", content_type: str = "", trace: Trace | None = None) -> int:
        """Queues a copy for each member, and returns how many it queued."""
        self._check_open()
        header = whole_header(None, body, topic, content_type, trace)
        body = bytes(body)  # the caller may reuse a bytearray
        copies = 0
        for member in self._members.values():
            for session in member.usable():
                backlog = self._backlogs.setdefault(session, Backlog())
                addressed = dataclasses.replace(header, endpoint=member.paths[session])
                copies += backlog.offer(session.number(addressed), body)
                backlog.pump(session)
        self._dropped += len(self._members) - copies
        return copies

    def _progressed(self, session: Session) -> None:
        if session.link.closure:
            self._dropped += len(self._backlogs.pop(session, Backlog()).messages)
        elif session in self._backlogs:
            self._backlogs[session].pump(session)

    def _check_open(self) -> None:
        if self._closed:
            raise ClosedError("the listener is closed")

    async def _close(self, seconds: float | None) -> None:
        """Waits for the queued copies to be sent, and closes the connections that it has dialled."""
        self._closed = True

        async def leave(member: Peers) -> None:
            def is_sent() -> bool:
                return not any(self._backlogs.get(session, Backlog()).messages for session in member.usable())

            try:
                await member.changed.within(seconds, is_sent)
            finally:
                await member.close()

        await asyncio.gather(*(leave(member) for member in self._members.values()))
