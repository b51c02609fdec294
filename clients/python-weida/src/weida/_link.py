"""The transports under a session. Both have the same methods and events."""

from __future__ import annotations

from typing import TypeAlias

from . import _quic, _unix

Link: TypeAlias = "_quic.Link | _unix.Link"
