"""The blocking twins of the messages in parts."""

import io
from types import TracebackType
from typing import BinaryIO, Self, cast

from ._background import Twin
from ._files import ReadingFile, WritingFile
from ._publisher import AsyncPublication
from ._replier import AsyncRequest
from ._streams import DEFAULT_READ_BYTES, AsyncExchange, AsyncReader, AsyncWriter
from ._trace import Trace


class Reader(Twin[AsyncReader]):
    """A blocking AsyncReader. shutil.copyfileobj can read from it."""

    @property
    def topic(self) -> str:
        return self._inner.topic

    @property
    def content_type(self) -> str:
        return self._inner.content_type

    @property
    def peer(self) -> str | None:
        return self._inner.peer

    @property
    def trace(self) -> Trace | None:
        return self._inner.trace

    def as_file(self, timeout: float | None = None) -> io.BufferedReader:
        """Returns the rest of the message as a binary file, whose read() reads to the end.

        timeout limits each wait for data. The reader is closed with the file, and after any error.
        """
        raw = ReadingFile(lambda size: self.read(size, timeout), self._inner._close_soon)
        return io.BufferedReader(raw, DEFAULT_READ_BYTES)

    def read(self, max_bytes: int = DEFAULT_READ_BYTES, timeout: float | None = None) -> bytes:
        return self._thread.run(self._inner.read(max_bytes, timeout))

    def close(self) -> None:
        self._thread.call(self._inner.close)

    def __iter__(self) -> Self:
        return self

    def __next__(self) -> bytes:
        if data := self.read():
            return data
        raise StopIteration

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()


class Request(Reader):
    """A blocking AsyncRequest."""

    _inner: AsyncRequest

    def reply(self, *, topic: str = "", content_type: str = "", trace: Trace | None = None) -> Writer:
        writer = self._thread.call(lambda: self._inner.reply(topic=topic, content_type=content_type, trace=trace))
        return Writer()._wrap(self._thread, writer)


class Writer(Twin[AsyncWriter]):
    """A blocking AsyncWriter. shutil.copyfileobj can write to it."""

    def write(self, data: bytes, timeout: float | None = None) -> None:
        self._thread.run(self._inner.write(data, timeout))

    def as_file(self, timeout: float | None = None) -> BinaryIO:
        """Returns a binary file that calls write. Close or flush any wrapper of it before finish."""
        return cast(BinaryIO, WritingFile(lambda data: self.write(data, timeout)))

    def finish(self, timeout: float | None = None) -> None:
        self._thread.run(self._inner.finish(timeout))

    def cancel(self) -> None:
        self._thread.call(self._inner.cancel)

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._thread.run(self._inner.__aexit__(kind, error, trace))


class Publication(Twin[AsyncPublication]):
    """A blocking AsyncPublication."""

    def write(self, data: bytes) -> None:
        self._thread.run(self._inner.write(data))

    def as_file(self) -> BinaryIO:
        """Returns a binary file that calls write. Close or flush any wrapper of it before finish."""
        return cast(BinaryIO, WritingFile(self.write))

    def finish(self) -> int:
        return self._thread.run(self._inner.finish())

    def cancel(self) -> None:
        self._thread.call(self._inner.cancel)

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._thread.run(self._inner.__aexit__(kind, error, trace))


class Exchange(Twin[AsyncExchange]):
    """A blocking AsyncExchange."""

    def write(self, data: bytes, timeout: float | None = None) -> None:
        self._thread.run(self._inner.write(data, timeout))

    def as_file(self, timeout: float | None = None) -> BinaryIO:
        """Returns a binary file that calls write. Close or flush any wrapper of it before finish."""
        return cast(BinaryIO, WritingFile(lambda data: self.write(data, timeout)))

    def finish(self) -> None:
        self._thread.run(self._inner.finish())

    def reply(self, timeout: float | None = None) -> Reader:
        return Reader()._wrap(self._thread, self._thread.run(self._inner.reply(timeout)))

    def close(self) -> None:
        self._thread.call(self._inner.close)

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()
