"""The Python client for weir, which stores records on the local disk until they are delivered.

Client sends one frame at a time and waits for the reply. Producer keeps many records in flight on
one connection, reconnects automatically, and reports each record's outcome. AsyncClient and
AsyncProducer are their asyncio equivalents. A request handler calls the push of a shared producer.

A producer resends by itself, and weir stores each of its records once. A record in state UNKNOWN may
or may not be stored. A connection is never reused after an error or a timeout, because a late reply
could be matched to the wrong request.
"""

from .aio import AsyncClient, AsyncProducer
from .client import Client
from .codec import Coordinate, Durability, Reason
from .errors import (
    ClosedError,
    ConnectError,
    FencedError,
    NotAckedError,
    NotSentError,
    Outcome,
    ProtocolError,
    RefusedError,
    Standing,
    State,
    TimedOutError,
    TransientError,
    UnknownOutcomeError,
    UnknownReasonError,
    VersionMismatchError,
    WeirError,
)
from .producer import Producer

BUFFERED = Durability.BUFFERED
DURABLE = Durability.DURABLE

__all__ = [
    "BUFFERED",
    "DURABLE",
    "AsyncClient",
    "AsyncProducer",
    "Client",
    "ClosedError",
    "ConnectError",
    "Coordinate",
    "Durability",
    "FencedError",
    "NotAckedError",
    "NotSentError",
    "Outcome",
    "Producer",
    "ProtocolError",
    "Reason",
    "RefusedError",
    "Standing",
    "State",
    "TimedOutError",
    "TransientError",
    "UnknownOutcomeError",
    "UnknownReasonError",
    "VersionMismatchError",
    "WeirError",
]
