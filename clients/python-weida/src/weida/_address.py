"""Addresses (docs/weida/protocol.md, "Addresses")."""

import os
import re
import sys
import urllib.parse
from dataclasses import dataclass

from ._identity import check_fingerprint
from ._message import check_path

_HOST_PORT = re.compile(r"(?:\[([0-9A-Za-z:.%]+)\]|([\w.-]{0,253})):([0-9]{1,5})", re.ASCII)
UNIX = "weida+unix://"
_MAX_SOCKET_BYTES = 103 if sys.platform == "darwin" else 107


@dataclass(frozen=True)
class Address:
    pin: str | None
    host: str
    port: int
    path: str
    socket: str | None = None  # the file of a Unix socket, instead of pin, host and port

    def __str__(self) -> str:
        if self.socket:
            return f"{self.socket} {self.path}"
        return join(self.host, self.port) + self.path


def join_socket(file: str) -> str:
    return UNIX + urllib.parse.quote(os.fsencode(file), safe="")


def check_socket(file: str) -> str:
    if not 0 < len(os.fsencode(file)) <= _MAX_SOCKET_BYTES or "\0" in file or file.startswith("@"):
        raise ValueError(f"the socket {file!r} must be a file with a path of 1 to {_MAX_SOCKET_BYTES} bytes")
    return file


def _parse_socket(authority: str) -> str:
    if not authority:
        raise ValueError("write each slash in the socket's path as %2F")
    return check_socket(os.fsdecode(urllib.parse.unquote_to_bytes(authority)))


def join(host: str, port: int) -> str:
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def split(text: str) -> tuple[str, int]:
    """Splits host:port. The host may be empty, and the port 0."""
    found = _HOST_PORT.fullmatch(text)
    if not found or int(found[3]) > 65535:
        raise ValueError(f"{text!r} is not host:port, like 127.0.0.1:7443 or [::1]:7443")
    return found[1] or found[2], int(found[3])


def parse(text: str) -> Address:
    """Parses an address to dial. It ignores the line ending that a file or a command's output leaves."""
    scheme, _, rest = text.rstrip("\r\n").partition("://")
    authority, slash, path = rest.partition("/")
    pin, pinned, host_port = authority.rpartition("@")
    try:
        if text.startswith(UNIX):
            return Address(None, "", 0, check_path(slash + path), _parse_socket(authority))
        if scheme != "weida":
            raise ValueError("it must be weida://[FINGERPRINT@]HOST:PORT/PATH or weida+unix://SOCKET/PATH")
        host, port = split(host_port)
        if not host or not port:
            raise ValueError("it needs a host, and a port other than 0")
        host.encode("idna")  # as the resolver does
        return Address(check_fingerprint(pin) if pinned else None, host, port, check_path(slash + path))
    except ValueError as e:
        raise ValueError(f"invalid address {text!r}: {e}") from None
