"""Producing to and consuming from a broker's queue (docs/weida/protocol.md, "Queues")."""

import asyncio
import enum
import functools
import itertools
import os
import threading
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from typing import Self

from . import _wire
from ._endpoints import _Dialler
from ._errors import ClosedError, RefusedError, ReplyError, UnknownOutcomeError, WeidaError, explain
from ._identity import Identity, Trust
from ._inbound import Arrival
from ._message import (
    DEFAULT_MAX_MESSAGE_BYTES,
    DEFAULT_TIMEOUT,
    ID_BYTES,
    PROCESSED,
    Level,
    Message,
    check_filter,
    check_positive,
    to_stream,
)
from ._peers import backoff
from ._quic import log
from ._session import Rejected, Route, Session
from ._standby import Standbys, new_group
from ._trace import Trace, trace_of
from ._waiting import Inbox

DEFAULT_CREDIT = 64
_REJECTED = 0x77656905  # the level that rejects a delivery


class _Outcome(enum.Enum):
    SETTLED = enum.auto()
    REQUEUED = enum.auto()
    REJECTED = enum.auto()


class AsyncProducer(_Dialler):
    """Sends messages to a queue until they are confirmed. Concurrent sends share the broker's syncs."""

    async def send(
        self,
        body: bytes,
        *,
        id: bytes | None = None,
        topic: str = "",
        content_type: str = "",
        trace: Trace | None = None,
        timeout: float | None = DEFAULT_TIMEOUT,
    ) -> Level:
        """Returns the level that the broker confirmed.

        Until the timeout, it resends after a lost connection and waits while the queue is full. The
        queue recognizes a resend by id, which is 32 bytes and random by default. The outcome of a
        cancelled call is unknown.
        """
        if id is not None and (not isinstance(id, bytes) or len(id) != ID_BYTES):
            raise ValueError(f"the id must be {ID_BYTES} bytes, such as hashlib.sha256(key).digest()")
        id = id or os.urandom(ID_BYTES)
        doubts = 0  # attempts that may have stored the message
        last: WeidaError | None = None
        try:
            async with asyncio.timeout(timeout):
                for attempt in itertools.count(1):
                    session, path = await self._peers.pick(one_way=False)
                    data = to_stream(path, body, topic, content_type, trace, id)
                    doubts += 1
                    try:
                        confirm, _ = await session.exchange(data, self._max_bytes)
                        break
                    except RefusedError as e:
                        doubts, last = doubts - 1, e
                        if not isinstance(e, Rejected):
                            raise RefusedError(str(e)) from None
                    except UnknownOutcomeError as e:
                        last = e
                    await asyncio.sleep(backoff(attempt))
        except TimeoutError:
            if doubts:
                raise UnknownOutcomeError(f"no confirm within {timeout} s" + (f": {last}" if last else "")) from None
            raise (RefusedError(f"for {timeout} s, {last}") if last else self._peers.unreachable(timeout)) from None
        except WeidaError as e:
            if doubts or isinstance(e, ReplyError):
                raise UnknownOutcomeError(f"no confirm, and the message may be stored: {e}") from e
            raise
        if confirm.achieved not in list(Level):
            raise UnknownOutcomeError(f"the reply is no confirm: {path} is not a queue")
        return Level(confirm.achieved)


@dataclass(frozen=True, kw_only=True)
class Delivery(Message):
    """A message from a queue, which keeps it until it is settled.

    id is the producer's record id, if any. An attempt above 1 marks a possible duplicate. Any thread
    may call settle, requeue or reject, and only the first call counts.
    """

    id: bytes | None
    attempt: int
    _conclude: Callable[[bool], None] = field(repr=False, compare=False)
    _reject: Callable[[], None] | None = field(default=None, repr=False, compare=False)

    def settle(self) -> None:
        """Tells the queue that the message is processed. If that gets lost, the message is delivered again."""
        self._conclude(True)

    def requeue(self) -> None:
        """Returns the message to the queue, where it waits for a while. That counts towards max_attempts."""
        self._conclude(False)

    def reject(self) -> None:
        """Moves the message to the dead-letter queue without further attempts. A queue that has none requeues it."""
        if self._reject:
            self._reject()
        else:
            self.requeue()


class _Subscription:
    """The credit of one connection: the queue may send window messages beyond those that are concluded."""

    def __init__(self, session: Session, path: str, filter: str, window: int) -> None:
        self.session = session
        self._path, self._filter, self._window = path, filter, window
        self._received = self._taken = self._concluded = self._limit = 0
        self._loop, self._thread = asyncio.get_running_loop(), threading.get_ident()
        session.send(_wire.encode(_wire.Subscribe(path, filter)))
        self._grant()

    def received(self) -> None:
        self._received += 1
        self._grant()

    @property
    def idle(self) -> bool:
        """Whether the application has concluded every delivery that it took."""
        return self._concluded == self._taken

    def conclusion(self, header: _wire.Data, size: int) -> Callable[[_Outcome], None]:
        """Returns the function that settles, requeues or rejects a delivery."""
        self._taken += 1
        first = threading.Lock()

        def conclude(outcome: _Outcome) -> None:
            if not first.acquire(blocking=False) or self.session.link.closure:
                return
            report = functools.partial(self._report, header, outcome, size)
            if threading.get_ident() == self._thread:
                report()
            else:
                self._loop.call_soon_threadsafe(report)

        return conclude

    def _report(self, header: _wire.Data, outcome: _Outcome, size: int) -> None:
        if outcome is _Outcome.REJECTED and header.report_id is not None:  # no queue requests this level
            self.session.send(_wire.encode(_wire.Cursor(header.report_id)) + _wire.encode_record(_REJECTED, 0))
        else:
            self.session.report(header, PROCESSED if outcome is _Outcome.SETTLED else None, size)
        self._concluded += 1
        self._grant()

    def _grant(self) -> None:
        """Raises the limit in steps of half the window, or at once if the queue has used it up."""
        due = self._concluded + self._window - self._limit
        if due > 0 and (2 * due >= self._window or self._received >= self._limit):
            self._limit += due
            self.session.send(_wire.encode(_wire.Credit(self._path, self._filter, self._limit)))


class AsyncConsumer(_Dialler):
    """Receives messages from a queue, at least once each."""

    def __init__(
        self,
        address: str | Iterable[str],
        *,
        filter: str = "",
        credit: int = DEFAULT_CREDIT,
        identity: Identity | None = None,
        trust: Trust | None = None,
        connect_timeout: float | None = DEFAULT_TIMEOUT,
        max_message_bytes: int = DEFAULT_MAX_MESSAGE_BYTES,
        wait_for_queue: bool = False,
    ) -> None:
        """credit limits the unanswered messages from each broker or cluster.

        With wait_for_queue, recv waits while the queue does not exist, instead of raising RefusedError.
        """
        super().__init__(
            address,
            identity=identity,
            trust=trust,
            connect_timeout=connect_timeout,
            max_message_bytes=max_message_bytes,
        )
        self._filter, self._credit = check_filter(filter), check_positive("credit", credit)
        self._inbox: Inbox[tuple[_Subscription, Arrival] | RefusedError] = Inbox()
        self._wait_for_queue = wait_for_queue
        self._is_waiting = False  # that has been logged
        self._standbys = Standbys(self._subscribe)
        self._peers.capabilities = [new_group()]
        self._peers.attach, self._peers.detach, self._peers.ended = self._standbys.join, self._detach, self._end
        self._peers.close_code = self._close_code
        self._subscriptions: dict[Session, _Subscription] = {}

    def _end(self, error: WeidaError) -> None:
        self._standbys.stop()
        self._inbox.end(error)

    def _close_code(self, session: Session) -> _wire.Code:
        """Tells the queue whether a message was being worked on (docs/weida/protocol.md, "Attempts")."""
        subscription = self._subscriptions.get(session)
        return _wire.Code.CANCELED if subscription and subscription.idle else _wire.Code.NO_ERROR

    def _subscribe(self, session: Session, path: str) -> None:
        subscription = _Subscription(session, path, self._filter, self._credit)
        self._subscriptions[session] = subscription

        def deliver(_: Session, arrival: Arrival) -> None:
            if session.link.closure:
                arrival.release()
                return
            self._is_waiting = False
            subscription.received()
            self._inbox.put((subscription, arrival))

        session.routes = {path: Route(False, self._max_bytes, deliver)}

    def _detach(self, session: Session) -> None:
        """Drops the deliveries of a closed connection, which the queue has taken back, and an old refusal."""
        self._subscriptions.pop(session, None)
        items = list(self._inbox.items)
        self._inbox.items.clear()
        for item in items:
            if isinstance(item, tuple) and item[0].session is session:
                item[1].release()
            elif isinstance(item, tuple):
                self._inbox.items.append(item)
        why = session.link.closure
        same_queue = self._standbys.beside(session)
        has_other_queue = any(other not in same_queue for other in self._peers.usable())
        self._standbys.leave(session)
        if why and why.code == _wire.Code.REJECTED and not has_other_queue:
            self._refused(why.reason)

    def _refused(self, reason: str) -> None:
        text = explain("the queue refused the subscription", reason)
        lacks_permission = "may not consume" in reason  # docs/weida/protocol.md, "Permanent refusals"
        if lacks_permission or not self._wait_for_queue:
            self._inbox.put(RefusedError(text))
        elif not self._is_waiting:
            self._is_waiting = True
            log.warning("%s; waiting for the queue", text)

    async def recv(self, timeout: float | None = None) -> Delivery:
        """Returns the next delivery, or raises TimeoutError. It waits through outages of the broker.

        It raises RefusedError if the queue refuses this consumer, and WeidaError for a message above
        max_message_bytes, which is requeued. The consumer stays usable after both.
        """
        self._peers.start()
        first = self._inbox.items[0] if self._inbox.items else None
        if isinstance(first, tuple) and first[1].header.delivery_attempt:
            await asyncio.sleep(0)  # it may have killed a consumer before, so let the settlements out
        item = await self._inbox.get(timeout)
        if isinstance(item, RefusedError):
            raise item
        subscription, arrival = item
        header, conclude = arrival.header, subscription.conclusion(arrival.header, len(arrival.body or b""))
        arrival.release()
        if arrival.body is None:
            conclude(_Outcome.REQUEUED)
            raise WeidaError(f"a message is larger than max_message_bytes, {self._max_bytes}, and stays in the queue")
        return Delivery(
            arrival.body,
            header.topic or "",
            header.content_type or "",
            subscription.session.peer,
            trace=trace_of(header),
            id=header.extensions.get(_wire.RECORD_ID),
            attempt=header.delivery_attempt or 1,
            _conclude=lambda processed: conclude(_Outcome.SETTLED if processed else _Outcome.REQUEUED),
            _reject=lambda: conclude(_Outcome.REJECTED),
        )

    def __aiter__(self) -> Self:
        return self

    async def __anext__(self) -> Delivery:
        try:
            return await self.recv()
        except ClosedError:
            raise StopAsyncIteration from None
