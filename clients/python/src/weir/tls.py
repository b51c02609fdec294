"""TLS connections to a remote weir. See docs/spec/wire.md, "Over the network"."""

import os
import socket
import ssl
import threading
import time
from typing import Optional

from . import _poll, codec
from .codec import Durability, MessageType
from .errors import ConnectError

SCHEME = "weir+tls://"
RELAY_BYTES = 64 << 10
CONNECT_SECONDS = 10.0


def connect(address: str, ssl_context: ssl.SSLContext | None = None) -> socket.socket:
    """Return a non-blocking socket that a background thread relays to address over TLS.

    Without ssl_context, the environment variables name the certificates.
    """
    host, _, port = address[len(SCHEME) :].rpartition(":")
    outer: Optional[socket.socket] = None
    try:
        context = ssl_context or _context_from_environment()
        host = host.strip("[]")
        outer = socket.create_connection((host, int(port)), timeout=CONNECT_SECONDS)
        outer.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        outer = link = context.wrap_socket(outer, server_hostname=host)
        _check_health(link)
    except (OSError, ValueError) as err:
        if outer is not None:
            outer.close()
        # A missing certificate file must not pass for a missing socket, which is retried.
        cause = None if isinstance(err, FileNotFoundError) else err
        remark = _advice_on_variables(err) if ssl_context is None else ""
        raise ConnectError(f"connect to {address}: {err}{remark}") from cause
    ours, inner = socket.socketpair()
    if ours.family in (socket.AF_INET, socket.AF_INET6):  # on Windows, the pair is a TCP connection
        for end in (ours, inner):
            end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    ours.setblocking(False)
    threading.Thread(target=_run, args=(link, inner), name="weir-tls", daemon=True).start()
    return ours


def _context_from_environment() -> ssl.SSLContext:
    context = ssl.create_default_context(cafile=os.environ.get("WEIR_TLS_CA") or None)
    # Like the other clients, accept a CA without the key usage extension, which "openssl req -x509" omits.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    context.load_cert_chain(os.environ.get("WEIR_TLS_CERT", ""), os.environ.get("WEIR_TLS_KEY") or None)
    return context


def _advice_on_variables(err: Exception) -> str:
    """Return a remark if the environment variables explain an error. The ssl module does not name a missing file."""
    if isinstance(err, FileNotFoundError):
        return ": WEIR_TLS_CERT must name an existing file, and so must WEIR_TLS_KEY and WEIR_TLS_CA if they are set"
    return _expiry()


def _expiry() -> str:
    """Return a remark if the client's certificate has expired. The daemon's alert gives no reason."""
    try:
        # The standard library has no public way to read a certificate that is not a peer's or a CA's.
        end = vars(ssl)["_ssl"]._test_decode_cert(os.environ["WEIR_TLS_CERT"])["notAfter"]
        expired = ssl.cert_time_to_seconds(end) < time.time()
    except (AttributeError, KeyError, OSError, ValueError):
        return ""
    return f": the certificate in WEIR_TLS_CERT expired on {end}: renew it" if expired else ""


def _check_health(link: ssl.SSLSocket) -> None:
    # The daemon verifies the client certificate after the client's handshake completes, so only a
    # reply proves that it was accepted.
    frame = codec.encode_frame(MessageType.HEALTH_CHECK, Durability.DURABLE, b"")
    link.sendall(frame)
    got = b""
    while len(got) < len(frame):
        chunk = link.recv(len(frame) - len(got))
        if not chunk:
            raise OSError("the daemon closed the connection")
        got += chunk


def _run(link: ssl.SSLSocket, inner: socket.socket) -> None:
    try:
        link.setblocking(False)
        inner.setblocking(False)
        _relay(link, inner)
    except OSError:
        pass  # one end failed; the other sees EOF
    finally:
        link.close()
        inner.close()


def _relay(link: ssl.SSLSocket, inner: socket.socket) -> None:
    """Copy bytes in both directions until either end closes."""
    up = down = b""
    ended = False
    while not ended or down:
        moved = False
        if not up:
            try:
                up = inner.recv(RELAY_BYTES)
                if not up:
                    return
                moved = True
            except BlockingIOError:
                pass
        if up and not ended:
            try:
                up = up[link.send(up) :]
                moved = True
            except (ssl.SSLWantReadError, ssl.SSLWantWriteError):
                pass
            except OSError:  # still forward the replies already received
                ended = True
        if not down and not ended:
            try:
                down = link.recv(RELAY_BYTES)
                ended = not down
                moved = True
            except (ssl.SSLWantReadError, ssl.SSLWantWriteError):
                pass
        if down:
            try:
                down = down[inner.send(down) :]
                moved = True
            except BlockingIOError:
                pass
        if not moved:
            _wait(link, inner, bool(up), bool(down))


def _wait(link: ssl.SSLSocket, inner: socket.socket, up: bool, down: bool) -> None:
    poller = _poll.poller()
    poller.register(link, (_poll.POLLOUT if up else 0) | (0 if down else _poll.POLLIN))
    poller.register(inner, (0 if up else _poll.POLLIN) | (_poll.POLLOUT if down else 0))
    poller.poll()
