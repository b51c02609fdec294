"""Lets producers and log queues finish when the process ends normally."""

import atexit
import os
from collections.abc import Callable
from typing import NoReturn

exiting: list[bool] = []  # not empty once no later hook will flush
_hooks: set[Callable[[], None]] = set()
_patched: list[bool] = []


def register(hook: Callable[[], None]) -> None:
    """Run hook at exit, and in os._exit too: forked children end with it, and it runs no other hook."""
    _hooks.add(hook)
    if _patched:
        return
    _patched.append(True)
    real = os._exit

    def _exit(status: int) -> NoReturn:
        try:
            _run()
        finally:
            real(status)

    os._exit = _exit


def unregister(hook: Callable[[], None]) -> None:
    _hooks.discard(hook)


def _run() -> None:
    exiting.append(True)
    for hook in list(_hooks):
        hook()


atexit.register(_run)
if hasattr(os, "register_at_fork"):  # Windows has no fork
    os.register_at_fork(after_in_child=exiting.clear)
