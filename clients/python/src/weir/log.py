"""A logging handler that stores records in weir."""

from __future__ import annotations

import collections
import json
import logging
import os
import sys
import threading
import time
from typing import Deque, List, Optional

from .client import Client
from .errors import State, WeirError

BATCH_RECORDS = 512
BATCH_BYTES = 1 << 20
MAX_LINE_BYTES = 8 << 20
FIRST_PAUSE_SECONDS = 0.05
MAX_PAUSE_SECONDS = 2.0

_STANDARD = frozenset(vars(logging.makeLogRecord({}))) | {"message", "asctime", "taskName"}


class JSONFormatter(logging.Formatter):
    """Formats a record as one JSON line: time, level, logger, message, extras and exception."""

    def format(self, record: logging.LogRecord) -> str:
        seconds = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(record.created))
        fields = {
            "time": "%s.%06dZ" % (seconds, record.created % 1 * 1e6),
            "level": record.levelname,
            "logger": record.name,
            "message": record.getMessage(),
        }
        fields.update((k, v) for k, v in vars(record).items() if k not in _STANDARD)
        if record.exc_info:
            fields["exception"] = self.formatException(record.exc_info)
        return json.dumps(fields, default=str)


class Handler(logging.Handler):
    """Stores each log record in weir, as JSON unless a formatter is set.

    A background thread resends records until they are acked, so a daemon restart may duplicate
    records but loses none. path is as for Client.

    Once queue_bytes are queued, a log call blocks for at most wait seconds. After one call times
    out, later ones drop their records immediately until space is freed. A WARNING record reports
    the number of drops. close, which logging calls at exit, flushes for at most close_timeout
    seconds.
    """

    def __init__(
        self,
        path: Optional[str] = None,
        *,
        level: int = logging.NOTSET,
        queue_bytes: int = 8 << 20,
        wait: float = 0.1,
        close_timeout: float = 5.0,
    ) -> None:
        super().__init__(level)
        self.formatter = JSONFormatter()
        self.dropped = 0
        """The number of records dropped so far."""
        self._path = path
        self._queue_bytes = queue_bytes
        self._wait = wait
        self._close_timeout = close_timeout
        self._reset()

    def _reset(self) -> None:
        """Reset to an empty queue. Called on construction and after a fork."""
        self._pid = os.getpid()
        self._changed = threading.Condition()
        # Guarded by _changed.
        self._queue: Deque[bytes] = collections.deque()
        self._lines = 0  # lines queued or in flight
        self._bytes = 0  # their total size
        self._full = False
        self._unreported = 0  # drops not yet reported in a record
        self._closed = False
        self._client: Optional[Client] = None  # created with the thread, on the first record
        self._thread: Optional[threading.Thread] = None

    def emit(self, record: logging.LogRecord) -> None:
        """Queue a record, or drop it if the queue stays full."""
        try:
            line = self.format(record).encode("utf-8", "replace")
            if self._pid != os.getpid():
                self._reset()
            if line and not self._add(line):
                with self._changed:
                    self._drop(1)
        except Exception:  # the logging.Handler convention
            self.handleError(record)

    def _drop(self, records: int) -> None:
        self.dropped += records
        self._unreported += records

    def _add(self, line: bytes) -> bool:
        until = time.monotonic() + self._wait
        with self._changed:
            while self._bytes and self._bytes + len(line) > self._queue_bytes and not self._closed:
                left = until - time.monotonic()
                if self._full or left <= 0:
                    self._full = True
                    return False
                self._changed.wait(left)
            if self._closed or len(line) > MAX_LINE_BYTES:
                return False
            if self._client is None:
                self._client = Client(self._path)
                self._thread = threading.Thread(target=self._send, args=(self._client,), name="weir-log", daemon=True)
                self._thread.start()
            self._queue.append(line)
            self._lines += 1
            self._bytes += len(line)
            self._changed.notify_all()
            return True

    def _send(self, client: Client) -> None:
        """Send queued records until the handler is closed. Runs in the background thread."""
        while True:
            with self._changed:
                while not self._queue and not self._unreported and not self._closed:
                    self._changed.wait()
                if self._closed:
                    break
                unreported = self._unreported
                batch: List[bytes] = []
                size = 0
                while (
                    self._queue
                    and len(batch) < BATCH_RECORDS
                    and (not batch or size + len(self._queue[0]) <= BATCH_BYTES)
                ):
                    size += len(self._queue[0])
                    batch.append(self._queue.popleft())
            if unreported:
                warning = "%d log records were dropped: weir was not accepting them" % unreported
                notice = logging.makeLogRecord({"name": "weir", "levelno": logging.WARNING, "levelname": "WARNING",
                                                "msg": warning})
                self._push(client, [JSONFormatter().format(notice).encode()])
            refused = self._push(client, batch) if batch else 0
            with self._changed:
                self._unreported -= unreported
                self._drop(refused)
                self._lines -= len(batch)
                self._bytes -= size
                self._full = False
                self._changed.notify_all()
        client.close()

    def _push(self, client: Client, batch: List[bytes]) -> int:
        """Retry until each record is acked or permanently refused. Return the number refused."""
        pause = FIRST_PAUSE_SECONDS
        while batch and not self._closed:
            try:
                acked = client.push_batch(batch)
                batch = [line for line, ok in zip(batch, acked) if not ok]
                if not batch:
                    break
            except WeirError as error:
                if error.state is State.REFUSED:
                    half = len(batch) // 2
                    return self._push(client, batch[:half]) + self._push(client, batch[half:]) if half else 1
            time.sleep(pause)
            pause = min(2 * pause, MAX_PAUSE_SECONDS)
        return 0

    def flush(self) -> None:
        """Wait at most close_timeout seconds for all records to be stored."""
        if self._pid != os.getpid():
            return
        until = time.monotonic() + self._close_timeout
        with self._changed:
            while self._lines or self._unreported:
                left = until - time.monotonic()
                if left <= 0:
                    return
                self._changed.wait(left)

    def close(self) -> None:
        """Flush and stop accepting records. Print the number of unreported drops to stderr."""
        if self._pid == os.getpid() and not self._closed:
            self.flush()
            with self._changed:
                self._closed = True
                lost = self._lines + self._unreported
                self._changed.notify_all()
            if self._thread is not None and not lost:
                self._thread.join()
            if lost:
                print("weir: %d log records were dropped" % lost, file=sys.stderr)
        super().close()
