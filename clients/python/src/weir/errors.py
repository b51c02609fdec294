"""Record outcomes and error types."""

import enum
from typing import NamedTuple, Optional

from . import codec


class State(enum.Enum):
    """Whether a record is stored."""

    ACKED = "acked"
    """The record is stored with the requested durability."""
    REFUSED = "refused"
    """The record is not stored, and resending will not help."""
    UNKNOWN = "unknown"
    """The record may or may not be stored. Sending it again can store it twice."""


class WeirError(Exception):
    """The base class of this package's errors."""

    state = State.UNKNOWN
    """The state of the records in the failed call."""

    may_be_stored = True
    """False if the record is certainly not stored, and never will be unless it is pushed again."""

    def __str__(self) -> str:
        return "weir: " + super().__str__()


class RefusedError(WeirError):
    """The record or batch was permanently refused and is not stored.

    Do not resend it unchanged. Client-side validation uses the same reasons as the daemon.
    """

    state = State.REFUSED
    may_be_stored = False

    def __init__(self, reason: int, text: str = "") -> None:
        self.reason = reason
        """The wire value, comparable with Reason."""
        self.name = codec.reason_name(reason)
        """Its name, like PayloadTooLarge."""
        super().__init__("refused, %s (0x%02X)%s" % (self.name, reason, text and ": " + text))


class VersionMismatchError(RefusedError):
    """The daemon speaks a different protocol version."""

    def __init__(self, daemon_version: int) -> None:
        self.daemon_version = daemon_version
        self.client_version = codec.WIRE_VERSION
        super().__init__(codec.Reason.VERSION_MISMATCH, versions(daemon_version))


def versions(daemon_version: int) -> str:
    """Describe a version mismatch, naming both versions."""
    return "the daemon is on wire protocol v%d, this client on v%d: upgrade the older one" % (
        daemon_version,
        codec.WIRE_VERSION,
    )


class TransientError(WeirError):
    """A temporary failure: retry after a delay.

    After an InternalError from the daemon, the record may still have been stored, and the
    connection stays open.
    """


class ConnectError(TransientError):
    """Connecting failed. Nothing was sent."""

    may_be_stored = False


class NotSentError(TransientError):
    """A producer's push ended before its record was sent. Pushing it again cannot store it twice."""

    may_be_stored = False


class UnknownOutcomeError(WeirError):
    """The request got no valid reply. The connection was dropped; the next call reconnects."""


class TimedOutError(UnknownOutcomeError):
    """The reply timed out."""


class ProtocolError(UnknownOutcomeError):
    """The reply was malformed or unexpected."""

    def __init__(self, verdict: str, text: str = "") -> None:
        self.verdict = verdict
        """The decoder's verdict, named as in the conformance vectors."""
        super().__init__("bad reply, %s%s" % (verdict, text and ": " + text))


class UnknownReasonError(UnknownOutcomeError):
    """The daemon sent a Nack with an unrecognized reason, so the outcome is unknown."""

    def __init__(self, reason: int) -> None:
        self.reason = reason
        """The raw reason byte."""
        self.name = codec.reason_name(reason)
        """The byte in hex, like 0x0A."""
        super().__init__("refused for an unknown reason, " + self.name)


class FencedError(UnknownOutcomeError):
    """Another producer has resumed under this one's name, so this one has stopped."""


class ClosedError(WeirError):
    """The client or producer is closed; the record was not sent."""

    may_be_stored = False


class Outcome(NamedTuple):
    """The result of sending one record with a producer. error is set unless it was acked."""

    state: State
    error: Optional[WeirError] = None


class Standing(NamedTuple):
    """How far a named producer has come."""

    last: int
    """The number of its last stored record, or 0."""
    position: bytes = b""
    """The latest position that was stored with a record, or empty."""
    refused: int = 0
    """How many records before the last are not stored."""
    last_refused: int = 0
    """The number of the latest of those, or 0."""


class NotAckedError(WeirError):
    """Records without a callback were not acked. state and __cause__ are those of the first."""

    count = 0
