"""Runs health.py without the names that Python lacks on Windows. clients/wine.sh uses the real runtime."""

import asyncio  # noqa: F401
import os
import pathlib
import random  # noqa: F401
import runpy
import select
import socket

# The unused imports need these names on Unix, so they come first.
del os.fork, os.register_at_fork, os.geteuid
del select.poll, select.POLLIN, select.POLLOUT
del socket.MSG_NOSIGNAL

runpy.run_path(str(pathlib.Path(__file__).with_name("health.py")))
