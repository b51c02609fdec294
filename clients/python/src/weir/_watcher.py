"""Calls back in an event loop when a socket is ready."""

import asyncio
import socket
import threading
from collections.abc import Callable

from . import _poll

_SLICE_SECONDS = 0.02  # how soon the thread notices that it should stop, or also wait for room to write


class Watcher:
    """Watches one socket for the running loop, until it is closed.

    The default loop of Windows cannot watch a socket. There a thread waits for the socket instead, and
    pauses while the loop runs the callbacks.
    """

    def __init__(self, sock: socket.socket, read: Callable[[], None], write: Callable[[], None]) -> None:
        self._loop = asyncio.get_running_loop()
        self._sock = sock
        self._read = read
        self._write = write
        self._writing = False
        self._closed = False
        self._handled: threading.Event | None = None  # set only if there is a thread
        try:
            self._loop.add_reader(sock, read)
        except NotImplementedError:
            self._handled = threading.Event()
            threading.Thread(target=self._run, args=(self._handled,), name="weir-watcher", daemon=True).start()

    def watch_writing(self, writing: bool) -> None:
        """Set whether write is called when the socket has room."""
        changed = writing != self._writing
        self._writing = writing
        if not changed or self._handled is not None:
            return
        if writing:
            self._loop.add_writer(self._sock, self._write)
        else:
            self._loop.remove_writer(self._sock)

    def close(self) -> None:
        """End the callbacks. Call it before closing the socket."""
        self._closed = True
        if self._handled is None:
            self._loop.remove_reader(self._sock)
            self._loop.remove_writer(self._sock)

    def _run(self, handled: threading.Event) -> None:
        while not self._stopped():
            events = _poll.ready(self._sock, self._writing, _SLICE_SECONDS)
            if not events:
                continue
            handled.clear()
            try:
                self._loop.call_soon_threadsafe(self._dispatch, events, handled)
            except RuntimeError:  # the loop is closed
                return
            while not handled.wait(_SLICE_SECONDS) and not self._stopped():
                pass

    def _stopped(self) -> bool:
        return self._closed or self._loop.is_closed()

    def _dispatch(self, events: int, handled: threading.Event) -> None:
        try:
            if events & ~_poll.POLLOUT and not self._closed:
                self._read()
            if events & _poll.POLLOUT and not self._closed:
                self._write()
        finally:
            handled.set()
