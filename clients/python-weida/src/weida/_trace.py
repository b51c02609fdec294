"""The W3C trace context of a message."""

import re
from dataclasses import dataclass

from . import _wire

_TRACEPARENT = re.compile(
    r"(?P<version>(?!ff)[0-9a-f]{2})-(?!0{32})[0-9a-f]{32}-(?!0{16})[0-9a-f]{16}-[0-9a-f]{2}(?P<extra>-[!-~]*)?"
)
_MAX_TRACEPARENT_BYTES = 128
_MAX_TRACESTATE_BYTES = 512


@dataclass(frozen=True)
class Trace:
    """The values of the W3C headers of the same names. The library passes them on, and never creates a trace."""

    traceparent: str
    tracestate: str = ""

    def __post_init__(self) -> None:
        if not isinstance(self.traceparent, str) or not isinstance(self.tracestate, str):
            raise TypeError("traceparent and tracestate must be str")
        if not _is_traceparent(self.traceparent):
            raise ValueError(
                f"invalid traceparent {self.traceparent[:_MAX_TRACEPARENT_BYTES]!r}: it must be 00-TRACE-SPAN-FLAGS, "
                "with 32, 16 and 2 lower-case hexadecimal digits, and ids that are not zero"
            )
        size = len(self.tracestate.encode())
        if size > _MAX_TRACESTATE_BYTES:
            raise ValueError(f"the tracestate has {size} bytes; the limit is {_MAX_TRACESTATE_BYTES}")


def _is_traceparent(text: str) -> bool:
    match = _TRACEPARENT.fullmatch(text)
    if match is None or len(text) > _MAX_TRACEPARENT_BYTES:
        return False
    return match["version"] != "00" or not match["extra"]  # only a later version may add fields


def trace_of(header: _wire.Data) -> Trace | None:
    """Returns the context of a received message. The protocol ignores a malformed one."""
    if header.traceparent is None or not _is_traceparent(header.traceparent):
        return None
    return Trace(header.traceparent, header.tracestate or "")
