"""weida messaging over QUIC: requests, pushes, subscriptions and durable queues.

Each endpoint is a blocking class, and a class for asyncio whose name begins with Async.
"""

from ._blocking import Consumer, Listener, Producer, Publisher, Puller, Pusher, Requester, Subscriber
from ._endpoints import AsyncPusher, AsyncRequester, AsyncSubscriber
from ._errors import (
    ClosedError,
    ConnectError,
    RefusedError,
    ReplyError,
    UnknownOutcomeError,
    UntrustedError,
    WeidaError,
)
from ._identity import Identity, Trust
from ._listener import AsyncListener, AsyncPublisher, AsyncPuller
from ._message import Level, Message
from ._queues import AsyncConsumer, AsyncProducer, Delivery

__all__ = [
    "AsyncConsumer",
    "AsyncListener",
    "AsyncProducer",
    "AsyncPublisher",
    "AsyncPuller",
    "AsyncPusher",
    "AsyncRequester",
    "AsyncSubscriber",
    "ClosedError",
    "ConnectError",
    "Consumer",
    "Delivery",
    "Identity",
    "Level",
    "Listener",
    "Message",
    "Producer",
    "Publisher",
    "Puller",
    "Pusher",
    "RefusedError",
    "ReplyError",
    "Requester",
    "Subscriber",
    "Trust",
    "UnknownOutcomeError",
    "UntrustedError",
    "WeidaError",
]
