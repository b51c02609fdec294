"""Messages as applications see them, and the checks of what applications pass in."""

import enum
from dataclasses import dataclass, field

from . import _wire
from ._cbor import Violation
from ._trace import Trace, trace_of

DEFAULT_MAX_MESSAGE_BYTES = 16 << 20
DEFAULT_TIMEOUT = 30.0  # seconds
ID_BYTES = 32
PROCESSED = 5  # the level that settles a delivery


class Level(enum.IntEnum):
    """What a confirm promises."""

    ACCEPTED = 2  # the broker has the message in memory
    STORED = 3  # it has it on disk
    REPLICATED = 4  # a majority of a cluster has it on disk


@dataclass(frozen=True)
class Message:
    """A whole message.

    peer is the fingerprint that its sender proved, or None if it is anonymous. Over a Unix socket, it is the
    sender's user, as in "uid:1000". trace is not part of a comparison.
    """

    body: bytes
    topic: str = ""
    content_type: str = ""
    peer: str | None = None
    trace: Trace | None = field(default=None, kw_only=True, compare=False, repr=False)


def to_message(header: _wire.Data, body: bytes, peer: str | None) -> Message:
    return Message(body, header.topic or "", header.content_type or "", peer, trace=trace_of(header))


def to_header(path: str | None, topic: str, content_type: str, trace: Trace | None) -> _wire.Data:
    if trace is not None and not isinstance(trace, Trace):
        raise TypeError(f"the trace must be a weida.Trace, not {type(trace).__name__}")
    return _wire.Data(
        endpoint=path,
        content_type=check_text("content type", content_type, 256) or None,
        topic=check_text("topic", topic, 256) or None,
        traceparent=trace.traceparent if trace else None,
        tracestate=trace.tracestate if trace and trace.tracestate else None,
    )


def whole_header(path: str | None, body: bytes, topic: str, content_type: str, trace: Trace | None) -> _wire.Data:
    if not isinstance(body, (bytes, bytearray)):
        raise TypeError(f"the body must be bytes, not {type(body).__name__}")
    header = to_header(path, topic, content_type, trace)
    header.content_len = len(body)
    return header


def to_stream(
    path: str | None, body: bytes, topic: str, content_type: str, trace: Trace | None, record_id: bytes | None = None
) -> bytes:
    """Returns the DATA frame and the payload of a request or a reply."""
    header = whole_header(path, body, topic, content_type, trace)
    if record_id is not None:
        header.extensions[_wire.RECORD_ID] = record_id
        header.extensions[_wire.EXACT_LENGTH] = b""
    return _wire.encode(header) + body


def check_text(what: str, text: str, max_bytes: int) -> str:
    if not isinstance(text, str):
        raise TypeError(f"the {what} must be str, not {type(text).__name__}")
    if (size := len(text.encode())) > max_bytes:
        raise ValueError(f"the {what} has {size} bytes; the limit is {max_bytes}")
    return text


def check_filter(text: str) -> str:
    try:
        return _wire.check_filter(check_text("filter", text, 256))
    except Violation:
        raise ValueError(f"invalid filter {text!r}: * and # must be whole segments, and # the last") from None


def check_path(path: str) -> str:
    if not check_text("path", path, 512).startswith("/") or any(c < " " or c == "\x7f" for c in path):
        raise ValueError(f"invalid path {path!r}: it must begin with a slash and have no control characters")
    return path


def check_positive(name: str, value: int) -> int:
    if not isinstance(value, int) or not 1 <= value < 1 << 48:
        raise ValueError(f"{name} is {value!r}; it must be an integer from 1 to 2**48 - 1")
    return value
