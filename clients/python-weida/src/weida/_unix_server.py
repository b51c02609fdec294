"""A listening Unix socket, which sorts its connections into links."""

from __future__ import annotations

import asyncio
import contextlib
import os
import secrets
import socket
import stat
from collections.abc import Callable

from ._quic import log
from ._socket import credentials
from ._unix import CONTROL, REVERSE, TOKEN_BYTES, TRANSFER, Link, receive_exactly

_HEAD_TIMEOUT = 10.0  # seconds
_MAX_UNBOUND = 256  # sockets that have not said what they are. Further ones wait in the kernel's backlog.
_ACCEPT_DELAY = 0.1


def _remove_if_abandoned(path: str) -> None:
    """Removes the socket file of a process that has died, and nothing else."""
    with contextlib.suppress(FileNotFoundError), socket.socket(socket.AF_UNIX) as probe:
        if not stat.S_ISSOCK(os.lstat(path).st_mode):
            return
        probe.setblocking(False)
        try:
            probe.connect(path)
        except ConnectionRefusedError:
            os.unlink(path)
        except BlockingIOError:
            pass  # its listener is busy


class Server:
    """Creates a socket that only this user can connect to. It passes each new link to accept."""

    def __init__(self, path: str, accept: Callable[[Link], None]) -> None:
        self.handshaking: set[Link] = set()  # the owner removes a link once it is established
        self._path = path
        self._accept = accept
        self._loop = asyncio.get_running_loop()
        self._links: dict[bytes, Link] = {}  # by token
        self._unbound: dict[asyncio.Task[None], socket.socket] = {}
        self._raw = socket.socket(socket.AF_UNIX)
        try:
            _remove_if_abandoned(path)
            self._raw.bind(path)
            os.chmod(path, 0o600)  # nobody can connect before listen
            self._raw.listen(socket.SOMAXCONN)
            self._raw.setblocking(False)
        except OSError as e:
            self._raw.close()
            raise OSError(e.errno, e.strerror, path) from None
        self._resume()

    def close(self) -> None:
        if self._raw.fileno() < 0:
            return
        with contextlib.suppress(FileNotFoundError):
            os.unlink(self._path)  # while it is listened on, the name cannot be a successor's
        self._loop.remove_reader(self._raw)
        self._raw.close()
        for task in self._unbound:
            task.cancel()

    def _resume(self) -> None:
        if self._raw.fileno() >= 0:
            self._loop.add_reader(self._raw, self._take)

    def _take(self) -> None:
        while len(self._unbound) < _MAX_UNBOUND:
            try:
                raw, _ = self._raw.accept()
            except BlockingIOError:
                return
            except OSError as e:  # probably out of file descriptors
                log.warning("cannot accept a connection at %s: %s", self._path, e)
                break
            raw.setblocking(False)
            task = self._loop.create_task(self._bind(raw))
            self._unbound[task] = raw
            task.add_done_callback(self._bound)
        self._loop.remove_reader(self._raw)
        self._loop.call_later(_ACCEPT_DELAY, self._resume)

    def _bound(self, task: asyncio.Task[None]) -> None:
        raw = self._unbound.pop(task)
        if task.cancelled() or task.exception():
            raw.close()

    async def _bind(self, raw: socket.socket) -> None:
        """Gives a socket to its link. It raises OSError for one that has none."""
        async with asyncio.timeout(_HEAD_TIMEOUT):
            kind = await receive_exactly(raw, 1)
            token = b"" if kind == CONTROL else await receive_exactly(raw, TOKEN_BYTES)
        if kind == CONTROL:
            self._begin(raw)
            return
        link = self._links.get(token)
        if link is None or link.credentials != credentials(raw) or kind not in (TRANSFER, REVERSE):
            raise ConnectionRefusedError("the socket belongs to no connection")
        if kind == TRANSFER:
            link.accept_transfer(raw)
        else:
            link.accept_reverse(raw)

    def _begin(self, raw: socket.socket) -> None:
        token = secrets.token_bytes(TOKEN_BYTES)
        raw.send(token)

        def forget() -> None:
            self.handshaking.discard(self._links.pop(token))

        link = self._links[token] = Link(raw, None, forget)
        self.handshaking.add(link)
        self._accept(link)
