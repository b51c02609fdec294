"""Addresses (docs/weida-protocol.md, "Addresses")."""

from __future__ import annotations

import re
from dataclasses import dataclass

from ._identity import check_fingerprint
from ._message import check_path

_HOST_PORT = re.compile(r"(?:\[([0-9A-Za-z:.%]+)\]|([\w.-]{0,253})):([0-9]{1,5})", re.ASCII)


@dataclass(frozen=True)
class Address:
    pin: str | None
    host: str
    port: int
    path: str

    def __str__(self) -> str:
        return join(self.host, self.port) + self.path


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
        if scheme != "weida":
            raise ValueError("this package speaks only QUIC, at weida://[FINGERPRINT@]HOST:PORT/PATH")
        host, port = split(host_port)
        if not host or not port:
            raise ValueError("it needs a host, and a port other than 0")
        host.encode("idna")  # as the resolver does
        return Address(check_fingerprint(pin) if pinned else None, host, port, check_path(slash + path))
    except ValueError as e:
        raise ValueError(f"invalid address {text!r}: {e}") from None
