"""One subscription for each broker or cluster, among several connections (docs/weida/protocol.md, "Groups")."""

import asyncio
import secrets
from collections.abc import Callable

from ._session import Session
from ._wire import Code

_GROUP_BITS = 48
_GROUP_PREFIX = 0x10
_CHECK_INTERVAL = 0.25  # seconds
_CHECKS_BEFORE_FAILOVER = 4  # after an outage of the whole network, a standby may be the first to answer


def new_group() -> int:
    """Returns a random group code."""
    return _GROUP_PREFIX << _GROUP_BITS | secrets.randbits(_GROUP_BITS)


def _group_of(session: Session) -> int | None:
    assert session.theirs
    return next((code for code in session.theirs.capabilities if code >> _GROUP_BITS == _GROUP_PREFIX), None)


class Standbys:
    """Lines up the sessions that reach the same queue. activate is called for each that becomes the first."""

    def __init__(self, activate: Callable[[Session, str], None]) -> None:
        self._activate = activate
        self._lines: dict[tuple[int, str], list[Session]] = {}  # by group and path
        self._stopped = False

    def stop(self) -> None:
        """Keeps the standbys from taking over while the sessions close, which would excuse an abandoned message."""
        self._stopped = True

    def join(self, session: Session, path: str) -> None:
        group = _group_of(session)
        if group is None:
            self._activate(session, path)
            return
        line = self._lines.setdefault((group, path), [])
        line.append(session)
        if len(line) == 1:
            self._activate(session, path)
            self._check(line, 0)

    def leave(self, session: Session) -> None:
        for (group, path), line in list(self._lines.items()):
            if session not in line:
                continue
            was_active = session is line[0]
            line.remove(session)
            if not line:
                del self._lines[group, path]
            elif was_active and not self._stopped:
                line.sort(key=lambda standby: not standby.usable)
                self._activate(line[0], path)

    def beside(self, session: Session) -> list[Session]:
        """Returns the sessions that reach the same queue as session."""
        return next((line for line in self._lines.values() if session in line), [])

    def _check(self, line: list[Session], failed_checks: int) -> None:
        """Closes an active session that stays silent while a standby answers. It repeats until the line is empty."""
        if not line:
            return
        active = line[0]
        if not active.link.silent or not any(standby.usable for standby in line[1:]):
            failed_checks = 0
        elif failed_checks < _CHECKS_BEFORE_FAILOVER:
            failed_checks += 1
            active.link.ping()
        else:
            failed_checks = 0
            active.link.close(Code.CANCELED, "the peer is silent")
        asyncio.get_running_loop().call_later(_CHECK_INTERVAL, self._check, line, failed_checks)
