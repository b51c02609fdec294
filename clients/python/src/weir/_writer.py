"""Numbered pushes, without I/O. See docs/spec/wire.md, "Numbered pushes"."""

import contextlib
import io
import os
import struct
import sys
import time
from collections.abc import Sequence

from . import codec
from .codec import Durability, MessageType, Reason
from .errors import ConnectError, FencedError, ProtocolError, RefusedError, Standing, WeirError
from ._exchange import Payload, Request, _bytes_of

OLDEST, RESENT, CLAIM, POSITION = 1, 2, 4, 16
STORED, MAYBE_TWICE, FENCED = 0, 1, 2

_NUMBERING = struct.Struct("<BB16sQB")
_PROGRESS = struct.Struct("<BBQ")
_REFUSALS = struct.Struct("<QQ")
_ASK_SECONDS = 0.02


def encode(
    durability: int, token: bytes, name: bytes, flags: int, first: int, records: Sequence[bytes], position: bytes = b""
) -> bytes:
    """Return a PushNumbered frame. Without records, it is a question."""
    head = _NUMBERING.pack(1, flags, token, first, len(name)) + name
    if flags & POSITION:
        head += bytes([len(position)]) + position
    body = codec.encode_batch(records) if records else b""
    return codec.encode_frame(MessageType.PUSH_NUMBERED, durability, head + body)


def decode(reply: bytes) -> tuple[int, int]:
    """Return the status and the number in the payload of a Progress."""
    if len(reply) != _PROGRESS.size:
        raise ProtocolError("LengthMismatch")
    version, status, number = _PROGRESS.unpack(reply)
    if version != 1 or status > FENCED:
        raise ProtocolError("UnsupportedVersion")
    return status, number


def decode_standing(reply: bytes) -> Standing:
    """Decode the answer to a question with the flag POSITION."""
    end = _PROGRESS.size + _REFUSALS.size
    if len(reply) < end:
        raise ProtocolError("Truncated")
    _, last = decode(reply[: _PROGRESS.size])
    return Standing(last, reply[end:], *_REFUSALS.unpack_from(reply, _PROGRESS.size))


def ask_again_after(error: WeirError, deadline: float) -> float:
    """Return the pause before a failed question is repeated. Raise if that is pointless or too late."""
    if isinstance(error, RefusedError) and error.reason in (Reason.UNKNOWN_MESSAGE, Reason.RESERVED_FLAGS_SET):
        raise RefusedError(error.reason, "the daemon is too old for this call; upgrade weir") from None
    if isinstance(error, (RefusedError, ConnectError)) or time.monotonic() >= deadline:
        raise error
    return _ASK_SECONDS


class Writer:
    """What the daemon knows a producer or a log queue by. It must not be used across a fork."""

    def __init__(self) -> None:
        self.token = os.urandom(16)
        self.name = b""
        self.flags = 0  # of every frame: POSITION, or none
        self.last = 0  # the highest number that was given to a record
        self.old = False  # the daemon lacks numbered pushes; it holds for one connection
        self._understood = False  # a daemon has sent a Progress
        self._told: set[str] = set()

    def numbers(self) -> bool:
        """Report whether this connection takes numbered pushes."""
        return not self.old

    def question(self, name: str, at_least: int, flags: int) -> Request[Standing]:
        """Build the request that claims a name. Its result says where to continue."""
        raw = name.encode()
        if not 0 < len(raw) < 256 or not 0 <= at_least < 1 << 62:
            raise ValueError("weir: resume needs a name of 1 to 255 bytes, and at_least from 0 to 2**62 - 1")
        self._check_unused()
        frame = encode(Durability.DURABLE, self.token, raw, CLAIM | flags, 0, ())
        if flags & POSITION:
            return Request(frame, MessageType.PUSH_NUMBERED, decode_standing)
        return Request(frame, MessageType.PUSH_NUMBERED, lambda reply: Standing(max(decode(reply)[1], at_least)))

    def resume(self, name: str, last: int, flags: int) -> None:
        """Continue under a name after record last."""
        self._check_unused()
        self.name, self.last, self.flags = name.encode(), last, flags

    def position_of(self, position: Payload | None) -> bytes:
        """Validate a record's position and return it as bytes."""
        if position is None:
            return b""
        if not self.flags & POSITION:
            raise RuntimeError("weir: a position needs a name; call resume_position first")
        raw = _bytes_of(position, "position")
        if len(raw) > 255:
            raise ValueError(f"weir: the position has {len(raw)} bytes; the limit is 255")
        return raw

    def _check_unused(self) -> None:
        if self.last or self.name:
            raise RuntimeError("weir: the producer is in use; call resume once, before send")

    def check(self, reply: bytes, last: int) -> None:
        """Raise unless reply acks the frame that ends with record last."""
        status, number = decode(reply)
        if number != last:
            raise ProtocolError("LengthMismatch", f"it is for record {number}, not {last}")
        if status == FENCED:
            raise FencedError("another producer has resumed under this name")
        self._understood = True
        if status == MAYBE_TWICE:
            self._tell("the daemon could not tell whether it had some records already, so they may be stored twice")

    def falls_back(self, error: WeirError) -> bool:
        """Report whether the error of a numbered push means that the daemon lacks them."""
        unknown = isinstance(error, RefusedError) and error.reason == Reason.UNKNOWN_MESSAGE
        other_type = isinstance(error, ProtocolError) and error.verdict == "UnexpectedReply"
        if not (unknown or (other_type and not self._understood)):
            return False
        self._tell(
            "the daemon does not support numbered pushes, so records that are sent again may be stored twice; "
            "upgrade weir"
        )
        return True

    def _tell(self, notice: str) -> None:
        if notice not in self._told:
            self._told.add(notice)
            complain(notice)


def complain(text: str) -> None:
    """Write a line to standard error."""
    # Celery and others replace sys.stderr with an object that logs, which could deadlock here.
    with contextlib.suppress(OSError, ValueError, AttributeError, RuntimeError):
        stream = sys.stderr if isinstance(sys.stderr, (io.TextIOWrapper, io.StringIO)) else sys.__stderr__
        if stream is not None:
            stream.write(f"weir: {text}\n")
            stream.flush()
