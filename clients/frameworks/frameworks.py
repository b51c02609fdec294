"""frameworks.py CACHE [FRAMEWORK...]: logs from real frameworks through a kill and a restart of weir.

Each application is set up with the code blocks of its client's README. It logs "event N" for each
request or task, and is ended with SIGTERM right after the last. run.sh fills CACHE.
"""

import concurrent.futures
import contextlib
import json
import os
import re
import signal
import socket
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections.abc import Callable, Iterator
from pathlib import Path

CLIENTS = Path(__file__).resolve().parent.parent
CACHE = Path(sys.argv[1])
WEIR = os.path.abspath(os.environ["WEIR_BIN"])
EVENTS_PER_PHASE = 100
LIMIT_SECONDS = 120


def readme(client: str, containing: str) -> str:
    """Return the first code block of a README that contains a text."""
    blocks = re.findall(r"^```\w+\n(.*?)^```", (CLIENTS / client / "README.md").read_text(), re.S | re.M)
    return str(next(block for block in blocks if containing in block))


def python_app(body: str) -> dict[str, str]:
    setup = 'log = logging.getLogger("app")\nlog.setLevel(logging.INFO)\nlog.info("starting")\n'
    return {"app.py": readme("python", "addHandler") + setup + body}


FLASK = """
import flask, weir
app = flask.Flask("app")
client = weir.Client("weir-data/weir.sock")
client.health()

@app.get("/<int:n>")
def event(n):
    log.info("event %d", n)
    return "ok"

@app.get("/push/<int:n>")
def push(n):
    client.push(b"pushed %d" % n)
    return "ok"
"""
FASTAPI = f"""
import contextlib, sys, uvicorn
from fastapi import FastAPI
{readme("python", "lifespan")}
@app.get("/{{n}}")
async def event(n: int):
    log.info("event %d", n)

uvicorn.run(app, port=int(sys.argv[1]), log_level="warning")
"""
CELERY = f"""
import celery, os, pathlib
app = celery.Celery("app", broker="filesystem://")
os.makedirs("broker", exist_ok=True)
app.conf.broker_transport_options = {{"data_folder_in": "broker", "data_folder_out": "broker", "polling_interval": 0.1}}
{readme("python", "hijack")}
@app.task(name="event")
def event(n):
    log.info("event %d", n)
    pathlib.Path("done-%d" % n).touch()
"""
EXPRESS = """
import express from "express";
express().get("/:n", (request, response) => {
  log.info(`event ${request.params.n}`);
  response.send("ok");
}).listen(Number(process.argv[2]), "127.0.0.1");
"""
JAVA = """
public class App {
    public static void main(String[] args) throws Exception {
        var log = LOGGERS.getLogger("app");
        var address = new java.net.InetSocketAddress("127.0.0.1", Integer.parseInt(args[0]));
        var server = com.sun.net.httpserver.HttpServer.create(address, 64);
        server.createContext("/", exchange -> {
            log.info("event {}", exchange.getRequestURI().getPath().substring(1));
            exchange.sendResponseHeaders(200, -1);
            exchange.close();
        });
        server.start();
    }
}
"""


def frameworks(port: int) -> dict[str, tuple[dict[str, str], list[str]]]:
    """Return each framework's files and command."""
    python, listen = sys.executable, str(port)
    gunicorn = [python, "-m", "gunicorn", "--preload", "-w2", "-b", f"127.0.0.1:{port}", "app:app"]
    celery = [python, "-m", "celery", "-A", "app", "worker", "-c2", "--max-tasks-per-child=25"]
    express = readme("typescript", "SIGTERM") + EXPRESS
    transport = 'import { pino } from "pino";\n' + readme("typescript", "transport:")
    java = ["java", "-cp", f".:{CLIENTS}/java/target/classes:{(CACHE / 'classpath').read_text()}", "App.java", listen]
    logback = f"""<configuration>{readme("java", "LogbackAppender")}
        <root level="info"><appender-ref ref="WEIR"/></root></configuration>""".replace("/run/weir", "weir-data")
    log4j = f"""<Configuration>{readme("java", "<Weir")}<Loggers><Root level="info">
        <AppenderRef ref="WEIR"/></Root></Loggers></Configuration>""".replace("/run/weir", "weir-data")
    return {
        "gunicorn": (python_app(FLASK), gunicorn),
        "gunicorn-gevent": (python_app(FLASK), [*gunicorn, "-k", "gevent"]),
        "uvicorn": (python_app(FASTAPI), [python, "app.py", listen]),
        "celery": (python_app(CELERY), celery),
        "express": ({"app.mjs": readme("typescript", "new Destination") + express}, ["node", "app.mjs", listen]),
        "express-transport": ({"app.mjs": transport + express}, ["node", "app.mjs", listen]),
        "logback": ({"logback.xml": logback, "App.java": JAVA.replace("LOGGERS", "org.slf4j.LoggerFactory")}, java),
        "log4j": (
            {"log4j2.xml": log4j, "App.java": JAVA.replace("LOGGERS", "org.apache.logging.log4j.LogManager")},
            java,
        ),
    }


def until(what: str, done: Callable[[], bool]) -> None:
    deadline = time.monotonic() + LIMIT_SECONDS
    while not done():
        if time.monotonic() > deadline:
            raise TimeoutError(f"gave up waiting for {what}")
        time.sleep(0.02)


@contextlib.contextmanager
def running(command: list[str], folder: Path, output: str, end: signal.Signals) -> Iterator[None]:
    with open(folder / output, "a") as log:
        process = subprocess.Popen(command, cwd=folder, stdout=log, stderr=log)
    try:
        yield
    finally:
        process.send_signal(end)
        try:
            process.wait(LIMIT_SECONDS)
        finally:
            process.kill()


@contextlib.contextmanager
def weir(folder: Path, end: signal.Signals) -> Iterator[None]:
    with running([WEIR, "run", "--admin", ""], folder, "weir.log", end):
        subprocess.run([WEIR, "health", "--wait", f"{LIMIT_SECONDS}s"], cwd=folder, check=True, capture_output=True)
        yield


def listens(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


def get(port: int, paths: list[str]) -> None:
    until("the application", lambda: listens(port))
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda path: opener.open(f"http://127.0.0.1:{port}/{path}", timeout=60).close(), paths))


def log_events(name: str, folder: Path, port: int, phase: int) -> None:
    events = range(phase * EVENTS_PER_PHASE, (phase + 1) * EVENTS_PER_PHASE)
    if name != "celery":
        return get(port, [str(n) for n in events])
    send = f"import app, logging; logging.root.handlers.clear(); [app.event.delay(n) for n in {events}]"
    subprocess.run([sys.executable, "-c", send], cwd=folder, check=True, capture_output=True)
    until("the tasks", lambda: all((folder / f"done-{n}").exists() for n in events))


def run(name: str, folder: Path) -> tuple[int, int, int, int]:
    """Return the numbers of events that were logged, stored, stored twice and reported as lost."""
    with socket.socket() as free:
        free.bind(("127.0.0.1", 0))
        port = free.getsockname()[1]
    files, command = frameworks(port)[name]
    for file, text in files.items():
        (folder / file).write_text(text)
    (folder / "node_modules").symlink_to(CACHE / "node_modules")
    with contextlib.ExitStack() as app:
        with weir(folder, signal.SIGKILL):
            app.enter_context(running(command, folder, "app.log", signal.SIGTERM))
            log_events(name, folder, port, 0)
            if name.startswith("gunicorn"):  # a Client from before the fork and the patches, used concurrently
                get(port, [f"push/{n}" for n in range(40)])
        with concurrent.futures.ThreadPoolExecutor(1) as background:
            outage = background.submit(log_events, name, folder, port, 1)
            concurrent.futures.wait([outage], timeout=2)  # Celery's workers wait for their acks
            with weir(folder, signal.SIGTERM):
                outage.result()
                log_events(name, folder, port, 2)
        with weir(folder, signal.SIGTERM):
            log_events(name, folder, port, 3)
            app.close()
            subprocess.run([WEIR, "drain", "wait"], cwd=folder, check=True, capture_output=True)
    lines = (folder / "weir-data/delivered.jsonl").read_text().splitlines()
    records = {record["id"]: json.dumps(record["payload"]) for record in map(json.loads, lines)}
    stored = [n for payload in records.values() for n in set(re.findall(r"event (\d+)", payload))]
    reported = re.findall(r"weir: (\d+) log \w+ were dropped", (folder / "app.log").read_text())
    return 4 * EVENTS_PER_PHASE, len(set(stored)), len(stored) - len(set(stored)), sum(map(int, reported))


def main() -> int:
    failed = False
    print(f"{'framework':20} logged stored twice reported as lost")
    for name in sys.argv[2:] or frameworks(0):
        with tempfile.TemporaryDirectory(prefix="weir-") as folder:
            try:
                logged, stored, twice, reported = run(name, Path(folder))
                print(f"{name:20} {logged:6} {stored:6} {twice:5} {reported:16}", flush=True)
                problem = "lines are missing" if stored != logged else "lines are stored twice" if twice else ""
            except (OSError, subprocess.SubprocessError) as error:
                problem = str(error)
            if problem:
                failed = True
                output = Path(folder, "app.log")
                print(f"{name}: {problem}\n{output.read_text()[-2000:] if output.exists() else ''}", file=sys.stderr)
    return int(failed)


if __name__ == "__main__":
    sys.exit(main())
