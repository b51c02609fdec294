"""Order by sequence numbers, which Unix sockets need (docs/weida/protocol.md, "Ordering and duplicates")."""

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, field

type Scope = tuple[str, str | None]  # a path, and a topic if a publisher numbers by topic

_MAX_SCOPES = 4096  # further ones are not ordered
_GAP_TIMEOUT = 1.0  # seconds for which a transfer waits for its predecessors
_JOIN_TIMEOUT = 0.05  # the same, for a subscriber's first transfer of a topic
_WAIT_STEP = 0.1  # seconds


class Numbers:
    """Numbers the transfers that one connection sends."""

    def __init__(self) -> None:
        self._next: dict[Scope, int] = {}

    def take(self, scope: Scope) -> int:
        number = self._next.get(scope, 0)
        if number or len(self._next) < _MAX_SCOPES:
            self._next[scope] = number + 1
        return number


@dataclass
class _Line:
    next: int = 0
    held: dict[int, Callable[[], None]] = field(default_factory=dict)
    timer: asyncio.TimerHandle | None = None


class Reassembly:
    """Holds each transfer until its predecessors have been delivered, or are presumed lost."""

    def __init__(self) -> None:
        self._lines: dict[Scope, _Line] = {}

    def arrive(self, scope: Scope, number: int, deliver: Callable[[], None]) -> None:
        if len(self._lines) < _MAX_SCOPES:
            self._lines.setdefault(scope, _Line())
        line = self._lines.get(scope)
        if line is None or number < line.next or number in line.held:
            deliver()
            return
        line.held[number] = deliver
        may_have_joined_late = scope[1] is not None and line.next == 0
        self._advance(line, _JOIN_TIMEOUT if may_have_joined_late else _GAP_TIMEOUT)

    def flush(self) -> None:
        """Delivers all that is held, in order."""
        for line in self._lines.values():
            while line.held:
                self._skip(line)

    def _skip(self, line: _Line) -> None:
        line.next = min(line.held)
        self._advance(line, _GAP_TIMEOUT)

    def _advance(self, line: _Line, seconds: float) -> None:
        if line.next in line.held and line.timer:
            line.timer.cancel()
            line.timer = None
        while deliver := line.held.pop(line.next, None):
            line.next += 1
            deliver()
        if line.held and not line.timer:
            self._wait(line, seconds)

    def _wait(self, line: _Line, seconds: float) -> None:
        """Waits in steps, so that a pause of the process or of its event loop counts as only one step."""
        loop = asyncio.get_running_loop()
        if seconds > _WAIT_STEP:
            line.timer = loop.call_later(_WAIT_STEP, self._wait, line, seconds - _WAIT_STEP)
        else:
            line.timer = loop.call_later(seconds, self._skip, line)
