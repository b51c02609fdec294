"""A listening Unix socket, which sorts its connections into links."""

import asyncio
import contextlib
import os
import secrets
import socket
import stat
from collections.abc import Callable, Iterable
from dataclasses import dataclass

from ._quic import log
from ._socket import credentials
from ._unix import CONTROL, REVERSE, TOKEN_BYTES, TRANSFER, Link

_HEAD_TIMEOUT = 10.0  # seconds
_MAX_UNBOUND = 256  # sockets that have not said what they are. Further ones wait in the kernel's backlog.
_MAX_ACCEPTS = 2 * socket.SOMAXCONN  # in one go: more than the backlog holds
_ACCEPT_DELAY = 0.1


@dataclass
class _Unbound:
    """A socket whose head is incomplete. The head is its kind and, except for a control socket, a token."""

    timer: asyncio.TimerHandle
    head: bytes = b""

    @property
    def missing(self) -> int:
        size = 1 if self.head in (b"", CONTROL) else 1 + TOKEN_BYTES
        return size - len(self.head)


def _check_users(users: Iterable[int]) -> frozenset[int]:
    ids = frozenset(users)
    if not ids or not all(isinstance(user, int) and user >= 0 for user in ids):
        raise ValueError(f"users is {users!r}; it must have at least one numeric user id, such as os.getuid()")
    return ids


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
    """Creates a socket for users, or else for this user alone. It passes each new link to accept."""

    def __init__(self, path: str, accept: Callable[[Link], None], users: Iterable[int] | None) -> None:
        self._users = None if users is None else _check_users(users)
        self.handshaking: set[Link] = set()  # the owner removes a link once it is established
        self._path = path
        self._accept = accept
        self._loop = asyncio.get_running_loop()
        self._links: dict[bytes, Link] = {}  # by token
        self._unbound: dict[socket.socket, _Unbound] = {}
        self._raw = socket.socket(socket.AF_UNIX)
        try:
            _remove_if_abandoned(path)
            self._raw.bind(path)
            os.chmod(path, 0o600 if users is None else 0o666)  # nobody can connect before listen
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
        for raw in list(self._unbound):
            self._discard(raw)

    def _resume(self) -> None:
        if self._raw.fileno() >= 0:
            self._loop.add_reader(self._raw, self._take)

    def _take(self) -> None:
        for _ in range(_MAX_ACCEPTS):
            if len(self._unbound) >= _MAX_UNBOUND:
                break
            try:
                raw, _ = self._raw.accept()
            except BlockingIOError:
                return
            except OSError as e:  # probably out of file descriptors
                log.warning("cannot accept a connection at %s: %s", self._path, e)
                break
            if not self._is_authorized(raw):
                raw.close()
                continue
            raw.setblocking(False)
            self._unbound[raw] = _Unbound(self._loop.call_later(_HEAD_TIMEOUT, self._discard, raw))
            self._loop.add_reader(raw, self._read_head, raw)
            self._read_head(raw)
        self._loop.remove_reader(self._raw)
        self._loop.call_later(_ACCEPT_DELAY, self._resume)

    def _accept_waiting(self) -> None:
        """Binds every socket that can be bound now. A sender has its receipt even before its socket is accepted."""
        for raw in list(self._unbound):
            self._read_head(raw)
        if self._raw.fileno() >= 0:
            self._take()

    def _is_authorized(self, raw: socket.socket) -> bool:
        if self._users is None:
            return True  # the file's mode has decided
        try:
            user, _ = credentials(raw)
        except OSError:  # the peer has left
            return False
        if user not in self._users:
            log.info("refused a client at %s: uid %d is not among the users", self._path, user)
        return user in self._users

    def _read_head(self, raw: socket.socket) -> None:
        unbound = self._unbound[raw]
        try:
            while unbound.missing:
                more = raw.recv(unbound.missing)
                if not more:
                    raise ConnectionResetError("the peer has closed the socket")
                unbound.head += more
        except BlockingIOError:
            return
        except OSError:
            self._discard(raw)
            return
        self._stop_watching(raw)
        try:
            self._bind(raw, unbound.head[:1], unbound.head[1:])
        except OSError:
            raw.close()

    def _stop_watching(self, raw: socket.socket) -> None:
        self._unbound.pop(raw).timer.cancel()
        self._loop.remove_reader(raw)

    def _discard(self, raw: socket.socket) -> None:
        self._stop_watching(raw)
        raw.close()

    def _bind(self, raw: socket.socket, kind: bytes, token: bytes) -> None:
        """Gives a socket to its link. It raises OSError for one that has none."""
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
        link.accept_waiting = self._accept_waiting
        self.handshaking.add(link)
        self._accept(link)
