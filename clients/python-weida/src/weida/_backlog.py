"""The copies that a publisher or a bus member has for one peer. Their sender never waits."""

import collections
from dataclasses import dataclass, field

from ._session import Session

_BACKLOG_BYTES = 8 << 20
_OVERHEAD = 256  # bytes that each message counts beyond its own


@dataclass
class Backlog:
    """The messages that wait for room on a connection."""

    messages: collections.deque[tuple[bytes, bytes]] = field(default_factory=collections.deque)  # header and body
    size: int = 0

    def offer(self, header: bytes, body: bytes) -> bool:
        """Adds a message if it fits. A message of any size fits an empty backlog."""
        size = len(header) + len(body) + _OVERHEAD
        if self.messages and self.size + size > _BACKLOG_BYTES:
            return False
        self.messages.append((header, body))
        self.size += size
        return True

    def pump(self, session: Session) -> None:
        while self.messages and session.has_room(one_way=True):
            header, body = self.messages.popleft()
            self.size -= len(header) + len(body) + _OVERHEAD
            session.send(header + body)
