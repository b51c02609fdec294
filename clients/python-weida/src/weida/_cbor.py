"""A reader for the subset of CBOR that headers may use (docs/weida/protocol.md, "Headers").

General decoders accept what the protocol forbids, such as tags and unordered keys, and do not
report it. Headers are encoded with cbor2.
"""

from collections.abc import Iterator

UINT, BYTES, TEXT, ARRAY, MAP, _TAG, _SIMPLE = 0, 2, 3, 4, 5, 6, 7
_ALLOWED_SIMPLE = (20, 21, 22, 23, 26, 27)  # false, true, null, undefined, and floats of 32 and 64 bits
_MAX_DEPTH = 8


class Violation(Exception):
    """Input that breaks the protocol. The argument is a verdict of the conformance vectors, or a sentence."""


class Reader:
    """Reads items from a header. Every method raises Violation for invalid input."""

    def __init__(self, data: bytes) -> None:
        self._data = data
        self._at = 0

    def remaining(self) -> int:
        return len(self._data) - self._at

    def next_is(self, major: int) -> bool:
        return self.remaining() > 0 and self._data[self._at] >> 5 == major

    def _take(self, n: int) -> bytes:
        if n > self.remaining():
            raise Violation("Malformed")
        self._at += n
        return self._data[self._at - n : self._at]

    def _head(self) -> tuple[int, int]:
        """Reads an item's major type and argument."""
        major, info = divmod(self._take(1)[0], 32)
        if info == 31:
            raise Violation("Indefinite")
        if major == _TAG or (major == _SIMPLE and info not in _ALLOWED_SIMPLE):
            raise Violation("Forbidden")
        if info > 27:
            raise Violation("Malformed")
        return major, info if info < 24 else int.from_bytes(self._take(1 << (info - 24)))

    def _argument(self, want: int, mismatch: str = "ValueType") -> int:
        major, argument = self._head()
        if major != want:
            raise Violation(mismatch)
        return argument

    def uint(self, highest: int = (1 << 64) - 1) -> int:
        value = self._argument(UINT)
        if value > highest:
            raise Violation("Value")
        return value

    def uints(self, max_items: int) -> list[int]:
        n = self._argument(ARRAY)
        if n > max_items:
            raise Violation("TooMany")
        return [self.uint() for _ in range(n)]

    def binary(self, max_bytes: int = 1 << 64, major: int = BYTES) -> bytes:
        n = self._argument(major)
        if n > max_bytes:
            raise Violation("TooLong")
        return self._take(n)

    def text(self, max_bytes: int = 1 << 64) -> str:
        try:
            return self.binary(max_bytes, TEXT).decode()
        except UnicodeDecodeError:
            raise Violation("NotUTF8") from None

    def keys(self, not_a_map: str) -> Iterator[int]:
        """Yields the keys of a map. The caller reads or skips each value."""
        last = -1
        for _ in range(self._argument(MAP, not_a_map)):
            key = self._argument(UINT, "KeyType")
            if key <= last:
                raise Violation("KeyOrder")
            last = key
            yield key

    def skip(self, depth: int = 0) -> None:
        if self.next_is(TEXT):
            self.text()
            return
        major, n = self._head()
        if major == BYTES:
            self._take(n)
        elif major in (ARRAY, MAP):
            if n > self.remaining():
                raise Violation("Malformed")
            if depth == _MAX_DEPTH:
                raise Violation("TooDeep")
            for _ in range(2 * n if major == MAP else n):
                self.skip(depth + 1)
