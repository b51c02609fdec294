"""weida messaging over QUIC and Unix sockets: streams, messaging patterns and durable queues.

Each endpoint is a blocking class, and a class for asyncio whose name begins with Async.
"""

from ._blocking import Consumer, Pair, Producer, Pusher, Requester, Subscriber, Surveyor
from ._blocking_listener import BoundPair, Bus, Listener, Publisher, Puller
from ._blocking_streams import Exchange, Publication, Reader, Request, Writer
from ._bus import AsyncBus
from ._endpoints import AsyncPusher, AsyncRequester, AsyncSubscriber
from ._errors import (
    ClosedError,
    ConnectError,
    IncompleteError,
    RefusedError,
    ReplyError,
    UnknownOutcomeError,
    UntrustedError,
    WeidaError,
)
from ._identity import Identity, Trust
from ._listener import AsyncListener, AsyncPuller
from ._message import Level, Message
from ._pair import AsyncBoundPair, AsyncPair
from ._publisher import AsyncPublication, AsyncPublisher
from ._queues import AsyncConsumer, AsyncProducer, Delivery
from ._replier import AsyncRequest
from ._streams import AsyncExchange, AsyncReader, AsyncWriter
from ._survey import Answer, AsyncSurveyor
from ._trace import Trace

__all__ = [
    "Answer",
    "AsyncBoundPair",
    "AsyncBus",
    "AsyncConsumer",
    "AsyncExchange",
    "AsyncListener",
    "AsyncPair",
    "AsyncProducer",
    "AsyncPublication",
    "AsyncPublisher",
    "AsyncPuller",
    "AsyncPusher",
    "AsyncReader",
    "AsyncRequest",
    "AsyncRequester",
    "AsyncSubscriber",
    "AsyncSurveyor",
    "AsyncWriter",
    "BoundPair",
    "Bus",
    "ClosedError",
    "ConnectError",
    "Consumer",
    "Delivery",
    "Exchange",
    "Identity",
    "IncompleteError",
    "Level",
    "Listener",
    "Message",
    "Pair",
    "Producer",
    "Publication",
    "Publisher",
    "Puller",
    "Pusher",
    "Reader",
    "RefusedError",
    "ReplyError",
    "Request",
    "Requester",
    "Subscriber",
    "Surveyor",
    "Trace",
    "Trust",
    "UnknownOutcomeError",
    "UntrustedError",
    "WeidaError",
    "Writer",
]
