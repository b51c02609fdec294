"""The UDP sockets under links: one for each dialled link, and one for all links of a listener."""

import asyncio
import contextlib
import os
import socket
from collections.abc import Callable
from typing import Any

from aioquic.buffer import Buffer
from aioquic.quic.packet import QuicHeader, QuicPacketType, encode_quic_retry, pull_quic_header
from aioquic.quic.retry import QuicRetryTokenHandler

from ._identity import Identity
from ._quic import VERSION, Connection, Link, configuration

_SOCKET_BUFFER = 4 << 20
_READS_PER_TURN = 64  # datagrams that share one pass over the connection's streams
_MIN_INITIAL_BYTES = 1200
_MAX_HANDSHAKES = 256
_VALIDATE_FROM = 32  # handshakes in progress at which a client must first prove its address


class _Socket:
    """A socket that the event loop reads. It is bound to or connected to address."""

    def __init__(self, family: int, address: Any, *, bind: bool) -> None:
        self.on_datagram: Callable[[bytes, Any], None] = lambda data, sender: None
        self.on_error: Callable[[OSError], None] = lambda error: None
        self._bound = bind
        self._loop = asyncio.get_running_loop()
        self.raw = socket.socket(family, socket.SOCK_DGRAM)
        try:
            self.raw.setblocking(False)
            with contextlib.suppress(OSError):  # the default size works, with more losses
                self.raw.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, _SOCKET_BUFFER)
            (self.raw.bind if bind else self.raw.connect)(address)
            self._loop.add_reader(self.raw, self._read)
        except BaseException:
            self.raw.close()
            raise

    def _read(self) -> None:
        for _ in range(_READS_PER_TURN):
            try:
                data, sender = self.raw.recvfrom(65536)
            except BlockingIOError:
                return
            except OSError as e:
                self.on_error(e)
                return
            self.on_datagram(data, sender)

    def send(self, data: bytes, to: Any) -> None:
        try:
            if self._bound:
                self.raw.sendto(data, to)
            else:
                self.raw.send(data)
        except BlockingIOError:
            pass  # QUIC resends what is lost
        except OSError as e:
            self._loop.call_soon(self.on_error, e)

    def close(self) -> None:
        if self.raw.fileno() >= 0:
            self._loop.remove_reader(self.raw)
            self.raw.close()


def dial(family: int, address: Any, host: str, identity: Identity | None) -> Link:
    """Starts a handshake with a resolved address."""
    quic = Connection(configuration=configuration(identity, host))
    sock = _Socket(family, address, bind=False)
    link = Link(quic, sock.send, sock.close)
    sock.on_datagram, sock.on_error = link.datagram, link.unreachable
    quic.connect(sock.raw.getpeername(), asyncio.get_running_loop().time())
    link.wake()
    return link


class Server:
    """Routes the datagrams of a bound socket to links. It passes each new link to accept."""

    def __init__(self, family: int, address: Any, identity: Identity, accept: Callable[[Link], None]) -> None:
        self.handshaking: set[Link] = set()  # the owner removes a link once it is established
        self._configuration = configuration(identity, None)
        self._accept = accept
        self._links: dict[bytes, Link] = {}  # by connection id
        self._tokens = QuicRetryTokenHandler()
        self._socket = _Socket(family, address, bind=True)
        self._socket.on_datagram = self._route
        self.port: int = self._socket.raw.getsockname()[1]

    def close(self) -> None:
        self._socket.close()

    def _route(self, data: bytes, sender: Any) -> None:
        try:
            header = pull_quic_header(Buffer(data=data), self._configuration.connection_id_length)
        except ValueError:
            return
        link = self._links.get(header.destination_cid)
        is_initial = header.packet_type == QuicPacketType.INITIAL and header.version == VERSION
        if not link and is_initial and len(data) >= _MIN_INITIAL_BYTES and len(self.handshaking) < _MAX_HANDSHAKES:
            link = self._begin(header, sender)
        if link:
            link.datagram(data, sender)

    def _begin(self, header: QuicHeader, sender: Any) -> Link | None:
        now, original, retried = asyncio.get_running_loop().time(), header.destination_cid, None
        if header.token:
            with contextlib.suppress(ValueError):  # a token of another server counts as none
                original = self._tokens.validate_token(
                    address=sender, destination_cid=original, token=header.token, now=now
                )
                retried = header.destination_cid
        if retried is None and len(self.handshaking) >= _VALIDATE_FROM:
            source = os.urandom(self._configuration.connection_id_length)
            token = self._tokens.create_token(
                address=sender, original_destination_connection_id=original, retry_source_connection_id=source, now=now
            )
            self._socket.send(encode_quic_retry(VERSION, source, header.source_cid, original, token), sender)
            return None
        quic = Connection(
            configuration=self._configuration,
            original_destination_connection_id=original,
            retry_source_connection_id=retried,
        )
        ids: set[bytes] = set()

        def register(cid: bytes, issued: bool) -> None:
            if issued:
                ids.add(cid)
                self._links[cid] = link
            elif cid in ids:
                ids.remove(cid)
                self._links.pop(cid, None)

        def forget() -> None:
            self.handshaking.discard(link)
            for cid in list(ids):
                register(cid, False)

        link = Link(quic, self._socket.send, forget)
        link.on_connection_id = register
        register(header.destination_cid, True)
        register(quic.host_cid, True)
        self.handshaking.add(link)
        self._accept(link)
        return link
