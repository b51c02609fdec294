"""Tests the logging handler against the real daemon, including outages."""

import json
import logging
import multiprocessing
import os
import subprocess
import sys
import threading
from typing import Iterator

import pytest
from test_live import Daemon, until

from weir import Client, Durability, codec
from weir._exchange import Request
from weir.log import Handler, JSONFormatter


@pytest.fixture
def daemon() -> Iterator[Daemon]:
    one = Daemon()
    yield one
    one.close()


def logger(handler: Handler) -> logging.Logger:
    log = logging.Logger("app")
    log.addHandler(handler)
    return log


def test_records_survive_a_restart(daemon: Daemon) -> None:
    handler = Handler(daemon.socket, close_timeout=60)
    log = logger(handler)
    log.info("first", extra={"order": 7})
    daemon.kill()
    for i in range(2000):
        log.info("during the outage %d", i)
    try:
        raise ValueError("broken")
    except ValueError:
        log.exception("failed")
    daemon.start()
    handler.close()
    assert handler.dropped == 0
    until(lambda: len(daemon.ids()) == 2002)
    records = [json.loads(line) for line in daemon.ids()]
    messages = {record["message"]: record for record in records}
    assert messages["first"]["order"] == 7 and messages["first"]["level"] == "INFO"
    assert "ValueError: broken" in messages["failed"]["exception"]
    assert "during the outage 1999" in messages


def test_a_full_queue_drops_and_reports_records(daemon: Daemon) -> None:
    daemon.kill()
    handler = Handler(daemon.socket, queue_bytes=100, wait=0.001, close_timeout=60)
    handler.setFormatter(logging.Formatter("%(message)s"))
    log = logger(handler)
    for i in range(100):
        log.info("line %02d", i)
    dropped = handler.dropped
    assert dropped == 100 - 14
    daemon.start()
    handler.close()

    def reported() -> int:
        """Add up the notices. There are two if the handler's thread starts in the middle of the drops."""
        notices = {line: ids for line, ids in daemon.ids().items() if "were dropped" in line}
        return sum(int(json.loads(line)["message"].split()[0]) * len(ids) for line, ids in notices.items())

    until(lambda: reported() == dropped)
    kept = {"line %02d" % i for i in range(14)}
    until(lambda: {line for line in daemon.ids() if "were dropped" not in line} == kept)


def test_closing_is_bounded(tmp_path: object, capsys: pytest.CaptureFixture[str]) -> None:
    handler = Handler(str(tmp_path) + "/none.sock", close_timeout=0.01)
    logger(handler).info("never sent")
    handler.close()
    assert "1 log records were dropped" in capsys.readouterr().err


@pytest.mark.filterwarnings("ignore:This process .* is multi-threaded:DeprecationWarning")
def test_a_forked_process_logs_too(daemon: Daemon) -> None:
    handler = Handler(daemon.socket, close_timeout=60)
    log = logger(handler)
    log.info("parent")
    handler.flush()
    child = os.fork()
    if child == 0:
        log.info("child")
        handler.close()
        os._exit(0)
    assert os.waitpid(child, 0)[1] == 0
    handler.close()
    until(lambda: len(daemon.ids()) == 2)


def test_every_line_is_json() -> None:
    record = logging.makeLogRecord({"msg": "NaN", "ratio": [float("nan"), float("-inf")], "stack_info": "here"})
    fields = json.loads(JSONFormatter().format(record), parse_constant=pytest.fail)
    assert (fields["message"], fields["ratio"], fields["stack"]) == ("NaN", ["NaN", "-Infinity"], "here")


POOL = """
import logging, multiprocessing, sys
from weir.log import Handler
logging.getLogger().addHandler(Handler(sys.argv[1], close_timeout=60))
with multiprocessing.get_context("fork").Pool(2) as pool:
    pool.map(logging.warning, range(20))
"""


def test_a_terminated_pool_loses_nothing(daemon: Daemon) -> None:
    subprocess.run([sys.executable, "-c", POOL, daemon.socket], check=True)
    until(lambda: len(daemon.ids()) == 20)


def test_a_pool_worker_waits_for_a_sync_only_when_asked(daemon: Daemon, monkeypatch: pytest.MonkeyPatch) -> None:
    acked = []
    call = Client._call

    def record_durability(client: Client, request: Request[object]) -> object:
        result = call(client, request)
        acked.append(codec.decode_header(request.frame[: codec.HEADER_BYTES]).durability)
        return result

    monkeypatch.setattr(Client, "_call", record_durability)
    monkeypatch.setattr(multiprocessing.current_process(), "daemon", True)
    handler = Handler(daemon.socket, close_timeout=60)
    log = logger(handler)
    log.info("one")
    log.error("two")
    assert acked == [Durability.BUFFERED] * 2
    handler.flush()
    assert acked[2:] == [Durability.DURABLE]
    log.critical("three")
    assert acked[3:] == [Durability.DURABLE]
    handler.close()
    until(lambda: len(daemon.ids()) == 3)


def test_a_handler_works_without_a_thread(daemon: Daemon, monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(_: object) -> None:
        raise RuntimeError("can't create new thread at interpreter shutdown")

    with monkeypatch.context() as patch:
        patch.setattr(threading.Thread, "start", refuse)
        logger(Handler(daemon.socket, close_timeout=60)).info("last words")
    until(lambda: len(daemon.ids()) == 1)
