"""The chunks of a Unix socket, without I/O (docs/weida/protocol.md, "Local connections")."""

import struct
from collections.abc import Iterator
from dataclasses import dataclass

from ._cbor import Violation

_PAYLOAD, _END, _RESET = 0, 1, 2
_HEADS = {_PAYLOAD: struct.Struct("<BI"), _END: struct.Struct("<B"), _RESET: struct.Struct("<BQ")}
_MAX_PAYLOAD_BYTES = 256 << 10
END = _HEADS[_END].pack(_END)


@dataclass(frozen=True)
class End:
    """The end of a half. reset is None if the half is complete, and otherwise the sender's code."""

    reset: int | None = None


def encode_payload(data: bytes) -> Iterator[bytes]:
    for start in range(0, len(data), _MAX_PAYLOAD_BYTES):
        part = data[start : start + _MAX_PAYLOAD_BYTES]
        yield _HEADS[_PAYLOAD].pack(_PAYLOAD, len(part)) + part


def encode_reset(code: int) -> bytes:
    return _HEADS[_RESET].pack(_RESET, code)


class Decoder:
    """Turns a socket's bytes into payload and ends. It never waits for a whole payload, which may have any length."""

    def __init__(self) -> None:
        self._head = b""  # the start of a chunk's head
        self._remaining = 0  # bytes of the current payload

    def feed(self, data: bytes) -> Iterator[bytes | End]:
        data = self._head + data
        self._head = b""
        at = 0
        while at < len(data):
            if self._remaining:
                part = data[at : at + self._remaining]
                self._remaining -= len(part)
                at += len(part)
                yield part
                continue
            head = _HEADS.get(data[at])
            if head is None:
                raise Violation(f"unknown chunk kind {data[at]}")
            if at + head.size > len(data):
                self._head = data[at:]
                return
            kind, *numbers = head.unpack_from(data, at)
            at += head.size
            if kind == _PAYLOAD:
                self._remaining = numbers[0]
            else:
                yield End(*numbers)
