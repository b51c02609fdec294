import json
import os
import queue
import random
import re
import select
import socket
import subprocess
import threading
import time

import pytest

import weida

PATIENCE = 120  # seconds after which a wait counts as a hang


def program(variable):
    path = os.environ.get(variable, "")
    if not os.access(path, os.X_OK):
        (pytest.fail if os.environ.get("CI") == "true" else pytest.skip)(f"{variable} names no program: use check.sh")
    return path


def until(condition):
    """Polls until condition returns something true, and returns that."""
    deadline = time.monotonic() + PATIENCE
    while not (result := condition()):
        assert time.monotonic() < deadline, "timed out"
        time.sleep(0.01)
    return result


class Processes:
    """Runs programs in a directory, and kills those that outlive the test."""

    def __init__(self, directory):
        self.directory = directory
        self.environment = {**os.environ, "WEIDA_IDENTITY": str(directory / "identity")}
        self.running = []

    def start(self, *line, **streams):
        streams = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, **streams}
        self.running.append(subprocess.Popen(line, cwd=self.directory, env=self.environment, **streams))
        return self.running[-1]

    def run(self, *line, data=b"", check=True):
        done = subprocess.run(
            line, cwd=self.directory, env=self.environment, input=data, capture_output=True, timeout=PATIENCE,
            check=False,
        )
        assert not check or done.returncode == 0, done.stderr.decode()
        return done

    def weida(self, *arguments, **options):
        return self.run(program("WEIDA_BIN"), *arguments, **options)

    def serve(self, *flags, **streams):
        """Starts `weida serve`, and returns the process and its address."""
        line = [program("WEIDA_BIN"), "serve", *flags, "weida://127.0.0.1:0/p"]
        process = self.start(*line, stderr=subprocess.PIPE, **streams)
        return process, next(m[0] for text in process.stderr if (m := re.search(r"weida://sha256\S+/p", text.decode())))

    def close(self):
        for process in self.running:
            process.kill()
            with process:
                pass


@pytest.fixture
def processes(tmp_path_factory):
    started = Processes(tmp_path_factory.mktemp("w"))  # short enough for the sockets in it
    yield started
    started.close()


class Broker:
    """A broker with the queue /q, which keeps its address across restarts."""

    def __init__(self, processes, settings="", trust="anybody = true", web=False):
        self.processes, self.listen = processes, "127.0.0.1:0"
        self.web = ["--web-listen", "127.0.0.1:0"] if web else []
        config = f'[admin]\nlisten = ""\n[trust]\n{trust}\n[[queue]]\npath = "/q"\n{settings}\n'
        (processes.directory / "broker.toml").write_text(config)
        self.start()

    def start(self):
        self.process = self.processes.start(
            program("WEIDA_BIN"), "broker", "run", "--config", "broker.toml", "--listen", self.listen, *self.web
        )
        self.url = self.process.stdout.readline().decode().strip()
        self.listen = re.search("@(.*?)/", self.url)[1]
        if self.web:
            self.web_url = next(line for line in self.process.stdout if line.startswith(b"web:")).decode().strip()
            self.web[1] = re.search("@(.*?)/", self.web_url)[1]

    def kill(self):
        self.process.kill()
        self.process.wait()

    def queue(self):
        listed = json.loads(self.processes.weida("queue", "list", "--json", "--admin", "weida-data/admin.sock").stdout)
        return (listed["queues"] if isinstance(listed, dict) else listed)[0]


class Path:
    """A UDP relay to url that loses a share of the packets in each direction."""

    def __init__(self, url):
        self.loss_there = self.loss_back = 0
        self._target = ("127.0.0.1", int(re.search(r":(\d+)/", url)[1]))
        self._front = socket.socket(type=socket.SOCK_DGRAM)
        self._front.bind(("127.0.0.1", 0))
        self.url = url.replace(f":{self._target[1]}/", f":{self._front.getsockname()[1]}/")
        self._open = True
        self._thread = threading.Thread(target=self._relay)

    def _relay(self):
        draw, backs, clients = random.Random(1), {}, {}
        while self._open:
            for ready in select.select([self._front, *clients], [], [], 0.05)[0]:
                data, sender = ready.recvfrom(65536)
                if ready is not self._front:
                    if draw.random() >= self.loss_back:
                        self._front.sendto(data, clients[ready])
                    continue
                if sender not in backs:
                    backs[sender] = socket.socket(type=socket.SOCK_DGRAM)
                    backs[sender].bind(("127.0.0.1", 0))
                    clients[backs[sender]] = sender
                if draw.random() >= self.loss_there:
                    backs[sender].sendto(data, self._target)
        for s in (self._front, *clients):
            s.close()

    def __enter__(self):
        self._thread.start()
        return self

    def __exit__(self, *_):
        self._open = False
        self._thread.join()


def in_background(function):
    """Calls function on a thread, and returns a function that waits for its result or exception."""
    results = queue.Queue()

    def call():
        try:
            results.put(function())
        except Exception as e:
            results.put(e)

    threading.Thread(target=call, daemon=True).start()
    return lambda: results.get(timeout=PATIENCE)


@pytest.fixture
def server():
    with weida.Listener("127.0.0.1:0", weida.Identity.generate()) as listener:
        listener.replier("/echo", lambda request: request)
        listener.replier("/who", lambda request: (request.peer or "nobody").encode())
        yield listener


@pytest.fixture(autouse=True)
def no_internal_errors(caplog):
    yield
    logged = [r for r in caplog.get_records("call") if r.levelname == "ERROR" and "handler of" not in r.getMessage()]
    assert not logged


def listen(transport, directory, name="s"):
    if transport == "unix":
        return weida.Listener.unix(directory / name)
    return weida.Listener("127.0.0.1:0", weida.Identity.generate())


@pytest.fixture(params=["quic", "unix"])
def transport(request):
    return request.param


@pytest.fixture
def listener(transport, processes):
    with listen(transport, processes.directory) as opened:
        yield opened
