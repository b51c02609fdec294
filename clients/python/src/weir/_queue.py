"""The queue behind the logging handler. See docs/guides/clients.md, "Log handlers"."""

import collections
import os
import threading
import time
from collections.abc import Callable

from . import _exit
from ._writer import OLDEST, RESENT, Writer, complain, decode, encode
from .client import Client
from .codec import Durability, MessageType
from .errors import State, TransientError, UnknownOutcomeError, WeirError
from ._exchange import Request

BATCH_RECORDS = 512
BATCH_BYTES = 1 << 20
MAX_LINE_BYTES = 8 << 20
FIRST_PAUSE_SECONDS = 0.05
MAX_PAUSE_SECONDS = 0.5
REPORT_SECONDS = 1.0  # between two reports of drops on standard error


class Queue:
    """One process's unacked lines, which a background thread resends until they are acked.

    notice returns the line that tells the log's readers about a number of drops. dropped is told of
    each drop.
    """

    def __init__(
        self,
        path: str | None,
        limit: int,
        wait: float,
        timeout: float,
        notice: Callable[[int], bytes],
        dropped: Callable[[int], None],
    ) -> None:
        self.pid = os.getpid()
        self._client = Client(path)
        self._client._patient = False  # a failed connect must show at once, in _up
        self._writer = Writer()  # its last is the latest line with an outcome
        self._resent = False  # an attempt at the next line ended without a reply
        self._limit, self._wait, self._timeout = limit, wait, timeout
        self._notice, self._dropped = notice, dropped
        self._changed = threading.Condition()
        # Guarded by _changed.
        self.closed = False
        self.stalled = False  # a wait for acks timed out, and none has arrived since
        self._lines: collections.deque[bytes] = collections.deque()
        self._bytes = 0  # queued or in flight
        self._added = self._settled = self._warned = 0  # positions in the sequence of lines
        self._to_sync = self._synced = 0  # the same: how far lines need a durable ack, and have one
        self._durability = Durability.DURABLE  # of the batch that is being sent
        self._up = False  # connected, and the latest push did not fail
        self._dropping = False  # a call has waited in vain, so the next ones do not wait
        self._unnoticed = self._unprinted = 0  # drops not yet reported in a record, and on standard error
        self._printed_at = self._gave_up_at = -REPORT_SECONDS
        self._thread: threading.Thread | None = threading.Thread(target=self._run, name="weir-log", daemon=True)
        _exit.register(self._at_exit)
        try:
            self._thread.start()
        except RuntimeError:  # the interpreter is finalizing, or the process has too many threads
            self._thread = None

    def add(self, line: bytes, acked: bool, killable: bool) -> bool:
        """Queue or drop a line, and wait for its durable ack if acked is set. Return False if closed.

        A killable process cannot keep a queue, so it waits at least for a buffered ack.
        """
        with self._changed:
            fits = len(line) <= MAX_LINE_BYTES and self._await_room(len(line))
            if self.closed:
                return False
            if fits:
                self._lines.append(line)
                self._added += 1
                self._bytes += len(line)
                if len(self._lines) == 1:
                    self._changed.notify_all()
            else:
                self._drop(1)
            if _exit.exiting or self._thread is None:
                self.close(0 if self.stalled else self._timeout)
            elif acked or killable:
                self._await_acks(0 if self.stalled else self._timeout, durable=acked)
                self._warn()
            else:
                self._to_sync = self._added
            return True

    def _await_room(self, size: int) -> bool:
        if not self._bytes or self._bytes + size <= self._limit:
            return True
        if not self._dropping and self._changed.wait_for(
            lambda: self.closed or not self._bytes or self._bytes + size <= self._limit, self._wait
        ):
            return True
        # A daemon that is only slow costs each call its wait, but not its line.
        self._dropping = not self._up or self._bytes + size > 2 * self._limit + BATCH_BYTES
        return not self._dropping

    def _await_acks(self, timeout: float, durable: bool = True) -> None:
        goal = self._added
        if durable:
            self._to_sync = goal
            self._changed.notify_all()

        def acked() -> bool:
            reached = self._synced if durable else self._settled
            return reached >= goal and not self._unnoticed

        if self._thread is None:
            self._send(time.monotonic() + timeout)
        elif self._thread is not threading.current_thread():  # a finalizer may log on any thread
            self._changed.wait_for(lambda: self.closed or acked(), timeout)
        if self._settled < goal:
            self.stalled = True
            self._gave_up_at = time.monotonic()

    def _warn(self) -> None:
        """Report what the process would lose if it ended now."""
        self._print_drops(0)
        pending = self._added - max(self._settled, self._warned)
        if self.stalled and pending:
            self._warned = self._added
            complain(f"{pending} log records are not stored yet, and are lost if the process ends")

    def flush(self) -> None:
        """Wait for the acks of the queued lines, and report those that are missing."""
        with self._changed:
            self._await_acks(self._timeout)
            self._warn()

    def close(self, timeout: float | None = None) -> None:
        """Wait for the acks of the queued lines, then drop the others."""
        with self._changed:
            if timeout is None:  # logging.shutdown calls flush and then close: one wait is enough
                waited = self.stalled and time.monotonic() - self._gave_up_at < REPORT_SECONDS
                timeout = 0 if waited else self._timeout
            self._await_acks(timeout)
            if self.closed:
                return
            self.closed = True
            self._drop(self._added - self._settled)
            self._print_drops(0)
            self._settled = self._added
            self._lines.clear()
            self._changed.notify_all()
        _exit.unregister(self._at_exit)
        if self._thread is None:
            self._client.close()

    def _at_exit(self) -> None:
        if self.pid == os.getpid():
            self.close()

    def _drop(self, lines: int) -> None:
        self._dropped(lines)
        self._unnoticed += lines
        self._unprinted += lines
        self._print_drops(REPORT_SECONDS)
        if lines and not self._lines:
            self._changed.notify_all()

    def _print_drops(self, interval: float) -> None:
        if self._unprinted and time.monotonic() - self._printed_at >= interval:
            lines, self._unprinted, self._printed_at = self._unprinted, 0, time.monotonic()
            complain(f"{lines} log records were dropped")

    def _run(self) -> None:
        self._up = self._client._reachable()
        while not self.closed:
            with self._changed:
                while not (self._lines or self._unnoticed or self._to_sync > self._synced or self.closed):
                    self._changed.wait(REPORT_SECONDS if self._unprinted else None)
                    self._print_drops(REPORT_SECONDS)
            self._send(float("inf"))
        self._client.close()

    def _send(self, until: float) -> None:
        """Send one batch. Give up once the queue is closed or the time is past until."""
        batch: list[bytes] = []
        size = 0
        with self._changed:
            drops = self._unnoticed
            durable = self._to_sync > self._synced or not self._lines
            self._durability = Durability.DURABLE if durable else Durability.BUFFERED
            while self._lines and len(batch) < BATCH_RECORDS:
                if batch and size + len(self._lines[0]) > BATCH_BYTES:
                    break
                batch.append(self._lines.popleft())
                size += len(batch[-1])
        try:
            if drops:
                self._push([self._notice(drops)], until)
            if durable and self._synced < self._settled:
                self._await_sync()
            refused = self._push(batch, until)
        except TimeoutError:
            return
        with self._changed:
            if not self.closed:
                self._unnoticed -= drops
                self._drop(refused)
                self._settled += len(batch)
                if durable:
                    self._synced = self._settled
                self._bytes -= size
                self._up, self._dropping, self.stalled = True, False, False
                self._changed.notify_all()

    def _await_sync(self) -> None:
        """Wait for the sync of the lines with a buffered ack. weir answers a question only after it."""
        if self._writer.old:
            return  # such a daemon gets only durable pushes
        question = encode(Durability.DURABLE, self._writer.token, b"", 0, 0, ())
        try:
            self._client._call(Request(question, MessageType.PUSH_NUMBERED, decode))
        except WeirError as error:
            complain(f"the daemon has written the latest log records, but has not confirmed their sync: {error}")

    def _push(self, batch: list[bytes], until: float) -> int:
        """Retry until each line is acked or permanently refused. Return the number refused."""
        pause = FIRST_PAUSE_SECONDS
        while batch:
            if self.closed or time.monotonic() > until:
                self._writer.last += len(batch)
                raise TimeoutError
            cause = "the daemon did not ack them"
            try:
                batch = self._attempt(batch)
            except WeirError as error:
                cause = error.args[0]
                if error.state is State.REFUSED:
                    half = len(batch) // 2
                    self._writer.last += half == 0
                    return self._push(batch[:half], until) + self._push(batch[half:], until) if half else 1
            if batch:
                with self._changed:
                    self._up = False
                    self._print_drops(REPORT_SECONDS)
                if pause < MAX_PAUSE_SECONDS <= 2 * pause:  # once for each outage
                    complain(f"log records are waiting in memory, and are lost if the process ends first: {cause}")
                time.sleep(pause)
                pause = min(2 * pause, MAX_PAUSE_SECONDS)
        return 0

    def _attempt(self, batch: list[bytes]) -> list[bytes]:
        """Push the lines once, and return those that are not acked."""
        writer = self._writer
        if not writer.old:
            last, flags = writer.last + len(batch), OLDEST | (RESENT if self._resent else 0)
            frame = encode(self._durability, writer.token, b"", flags, writer.last + 1, batch)
            try:
                self._client._call(Request(frame, MessageType.PUSH_NUMBERED, lambda reply: writer.check(reply, last)))
                writer.last, self._resent = last, False
                return []
            except WeirError as error:
                self._resent |= isinstance(error, UnknownOutcomeError)
                if not writer.falls_back(error):
                    raise
            # Some of these numbers may be stored, so other lines must not get them.
            writer.old, writer.token, writer.last = True, os.urandom(16), 0
        link = self._client._own_slot().link
        if link is not None and not link.reusable():  # the daemon may have been upgraded
            self._client._own_slot().drop()
            writer.old = False
            return self._attempt(batch)
        try:
            return [line for line, ok in zip(batch, self._client.push_batch(batch), strict=True) if not ok]
        except WeirError as error:
            writer.old = type(error) is TransientError  # it keeps the connection
            raise
