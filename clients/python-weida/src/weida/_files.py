"""Streams as binary files.

A Reader cannot be a file itself: its read() returns one part, which a caller such as io.TextIOWrapper would take for
the whole message.
"""

import io
from collections.abc import Buffer, Callable


class ReadingFile(io.RawIOBase):
    """close must not block, because the garbage collector calls it on any thread."""

    def __init__(self, read: Callable[[int], bytes], close: Callable[[], None]) -> None:
        self._read = read
        self._close = close

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Buffer) -> int:
        view = memoryview(buffer).cast("B")
        data = self._read_or_close(len(view)) if view else b""
        view[: len(data)] = data
        return len(data)

    def readall(self) -> bytes:
        return self._read_or_close(-1)

    def close(self) -> None:
        if not self.closed:
            self._close()
        super().close()

    def _read_or_close(self, size: int) -> bytes:
        try:
            return self._read(size)
        except BaseException:
            self._close()  # the buffers above may have dropped data, so a further read would leave a gap
            raise


class WritingFile(io.BufferedIOBase):
    """Has no buffer. Closing it does not finish the message, because wrappers also close it after an exception."""

    def __init__(self, write: Callable[[bytes], None]) -> None:
        self._write = write
        self._position = 0

    def writable(self) -> bool:
        return True

    def write(self, buffer: Buffer) -> int:
        if self.closed:
            raise ValueError("write to a closed file")
        data = buffer if isinstance(buffer, bytes) else memoryview(buffer).tobytes()
        self._write(data)
        self._position += len(data)
        return len(data)

    def tell(self) -> int:
        """Returns the bytes written through this file. tarfile asks for that, although it never seeks."""
        return self._position
