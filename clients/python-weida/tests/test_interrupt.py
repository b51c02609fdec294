"""Ctrl-C, and the other ways in which a program ends."""

import asyncio
import pathlib
import signal
import subprocess
import sys

import pytest
from conftest import PATIENCE

from weida import _interrupt


@pytest.mark.parametrize("case", ["without_with", "nested", "asyncio"])
def test_ctrl_c_ends_a_stuck_program(processes, transport, case):
    script = pathlib.Path(__file__).with_name("interrupted.py")
    program = processes.start(sys.executable, script, case, transport, stderr=subprocess.PIPE)
    assert program.stdout.readline() == b"stuck\n"
    program.send_signal(signal.SIGINT)
    _, errors = program.communicate(timeout=PATIENCE)
    if case == "nested":  # an explicit close says what it has given up
        assert b"1 messages have no receipt" in errors
    else:
        assert program.returncode == -signal.SIGINT, errors.decode()
    assert (b"a pushed message may be lost" in errors) == (case != "without_with")


def test_endpoints_share_one_second():
    try:
        raise KeyboardInterrupt
    except KeyboardInterrupt as interrupt:
        assert _interrupt.shorten(None) <= 1
        assert _interrupt.current_deadline() == _interrupt.deadline_after(interrupt)
    assert _interrupt.shorten(30) == 30


def test_another_cancellation_shortens_nothing():
    async def main():
        asyncio.current_task().cancel()
        with pytest.raises(asyncio.CancelledError):
            await asyncio.Future()
        assert _interrupt.shorten(30) == 30

    asyncio.run(main())


def test_an_ordinary_exit_waits_for_a_running_handler(processes):
    program = """if True:
        import threading, time, weida
        began = threading.Event()
        def handle(request):
            began.set()
            threading.main_thread().join()
            time.sleep(0.5)
            print("finished", flush=True)
        listener = weida.Listener.unix("s")
        listener.stream_replier("/p", handle)
        exchange = weida.Requester(listener.url("/p")).open()
        began.wait()
    """
    assert processes.run(sys.executable, "-c", program).stdout == b"finished\n"
