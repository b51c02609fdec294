"""The transports under a session. Both have the same methods and events."""

from . import _quic, _unix

type Link = _quic.Link | _unix.Link
