"""A logging handler that stores records in weir."""

import functools
import json
import logging
import os
import sys
import time
from typing import Optional

from . import _queue

BATCH_RECORDS = _queue.BATCH_RECORDS
BATCH_BYTES = _queue.BATCH_BYTES
MAX_LINE_BYTES = _queue.MAX_LINE_BYTES
FIRST_PAUSE_SECONDS = _queue.FIRST_PAUSE_SECONDS
MAX_PAUSE_SECONDS = 2.0  # an upper bound

_STANDARD = frozenset(vars(logging.makeLogRecord({}))) | {"message", "asctime", "taskName"}
_encode = json.JSONEncoder(default=str).encode  # json.dumps would build an encoder for each record


class JSONFormatter(logging.Formatter):
    """Formats a record as one JSON line: time, level, logger, message, extras and exception."""

    def format(self, record: logging.LogRecord) -> str:
        fields = {
            "time": "%s.%06dZ" % (_second(int(record.created)), record.created % 1 * 1e6),
            "level": record.levelname,
            "logger": record.name,
            "message": record.getMessage(),
        }
        if not _STANDARD.issuperset(vars(record)):
            fields.update((k, v) for k, v in vars(record).items() if k not in _STANDARD)
        if record.exc_info:
            fields["exception"] = self.formatException(record.exc_info)
        if record.stack_info:
            fields["stack"] = self.formatStack(record.stack_info)
        line = _encode(fields)
        if "NaN" in line or "Infinity" in line:  # JSON has no such numbers, so they become strings
            return json.dumps(json.loads(line, parse_constant=str))
        return line


class Handler(logging.Handler):
    """Stores each log record in weir, as JSON unless a formatter is set.

    A background thread resends records until they are acked, and weir stores each once. path is as
    for Client.

    Once queue_bytes are queued, a log call blocks for at most wait seconds. If weir is down, it then
    drops its record, and later calls drop theirs immediately. Drops are reported on standard error
    and in a WARNING record.

    A call at ack_level or above waits for its ack, and the end of the process waits for all acks,
    each for at most close_timeout seconds. A closed handler reopens when it gets a record.

    The worker of a pool is killed without warning, so there each call waits until weir has its
    record, but not for a sync.
    """

    def __init__(
        self,
        path: Optional[str] = None,
        *,
        level: int = logging.NOTSET,
        queue_bytes: int = 8 << 20,
        wait: float = 0.1,
        close_timeout: float = 5.0,
        ack_level: int | str = logging.CRITICAL,
    ) -> None:
        super().__init__(level)
        self.formatter = JSONFormatter()
        self.dropped = 0
        """The number of records dropped so far."""
        self._path = path
        self._limits = (queue_bytes, wait, close_timeout)
        number = logging.getLevelName(ack_level) if isinstance(ack_level, str) else ack_level
        if not isinstance(number, int):
            raise ValueError("weir: ack_level is %r; use a level such as logging.ERROR" % ack_level)
        self._ack_level = number
        self._queue: Optional[_queue.Queue] = None  # created by the first record, so after gevent patches

    def emit(self, record: logging.LogRecord) -> None:
        """Queue a record, or drop it if weir is down and the queue stays full."""
        try:
            line = self.format(record).encode("utf-8", "replace")
            acked = record.levelno >= self._ack_level
            while line and not self._open().add(line, acked, _killed_at_exit()):
                pass  # another thread closed the queue
        except Exception:  # the logging.Handler convention
            self.handleError(record)

    def _own(self) -> Optional[_queue.Queue]:
        """Return the queue, unless it belongs to the parent process, which sends its records."""
        queue = self._queue
        return queue if queue is not None and queue.pid == os.getpid() else None

    def _open(self) -> _queue.Queue:
        old = self._own()
        if old is not None and not old.closed:
            return old
        queue = self._queue = _queue.Queue(self._path, *self._limits, _notice, self._count)
        queue.stalled = old is not None and old.stalled
        return queue

    def _count(self, records: int) -> None:
        self.dropped += records

    def flush(self) -> None:
        """Wait at most close_timeout seconds for all records to be stored."""
        queue = self._own()
        if queue is not None:
            queue.flush()

    def close(self) -> None:
        """Flush, then drop the records that are not stored and print their number to stderr."""
        queue = self._own()
        if queue is not None:
            queue.close()
        super().close()


@functools.lru_cache(maxsize=1)
def _second(unix: int) -> str:
    return time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(unix))


def _notice(drops: int) -> bytes:
    text = "%d log records were dropped: weir was not accepting them" % drops
    record = logging.makeLogRecord({"name": "weir", "levelno": logging.WARNING, "levelname": "WARNING", "msg": text})
    return JSONFormatter().format(record).encode()


def _killed_at_exit() -> bool:
    """Report whether this is a pool's worker, which its parent ends with a signal and no hook."""
    current = getattr(sys.modules.get("multiprocessing"), "current_process", None)
    return current is not None and bool(current().daemon)
