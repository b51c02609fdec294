"""Tests the ways in which a program can end without closing its producer."""

import subprocess
import sys

import pytest
from test_live import Daemon

from weir import Producer, Standing

PRELUDE = """
import asyncio, atexit, multiprocessing, sys
late = []
atexit.register(lambda: [call() for call in late])  # it runs after weir's hook
import weir
def named():
    producer = weir.Producer(sys.argv[1], linger=3600, timeout=120)
    producer.resume_position("n")
    return producer
def send(producer):
    producer.send("\\u00e4", position="7")
"""


def run(program: str, path: str) -> str:
    command = [sys.executable, "-c", PRELUDE + program, path]
    return subprocess.run(command, capture_output=True, text=True, timeout=300, check=True).stderr


@pytest.mark.parametrize(
    "program",
    [
        "with named() as p: send(p); sys.exit()",
        "p = named(); late.append(lambda: send(p))",
        "multiprocessing.get_context('fork').Process(target=lambda: send(named())).start()",
    ],
)
def test_the_record_is_stored(program: str) -> None:
    daemon = Daemon("discard")
    try:
        assert "weir:" not in run(program, daemon.socket)
        with Producer(daemon.socket) as producer:
            assert producer.resume_position("n") == Standing(1, b"7")
    finally:
        daemon.close()


def test_a_producer_that_outlives_its_loop_reports_the_cause() -> None:
    said = run("asyncio.run(weir.AsyncProducer(sys.argv[1]).send('x'))", "/nowhere")
    assert "1 records were not acked" in said
    assert "No such file" in said


GEVENT_FORK = """
import gevent.monkey
gevent.monkey.patch_all()
import os, sys, time, weir
parent, path = os.getpid(), sys.argv[1] + ".later"
producer = weir.Producer(path, min_backoff=0.001, max_backoff=0.001)
for _ in range(20):
    producer.send("x", lambda _: os.getpid() == parent or print("a child ran a callback", flush=True))
time.sleep(0)  # the producer's greenlet begins
child = os.fork()
if child == 0:
    os.symlink(sys.argv[1], path)
    with weir.Producer(path) as own:
        for _ in range(20):  # each push lets the other greenlets run
            own.push("y")
    os._exit(0)
assert os.waitpid(child, 0)[1] == 0
producer.close()
"""


def test_a_child_under_gevent_runs_no_callback_of_its_parent() -> None:
    daemon = Daemon("discard")
    try:
        assert subprocess.check_output([sys.executable, "-c", GEVENT_FORK, daemon.socket], timeout=300) == b""
    finally:
        daemon.close()
