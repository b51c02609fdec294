#!/usr/bin/env python3
"""Measure pushes from request handlers: 32 threads, or 50 tasks, that each wait for their ack.

It installs the Python and TypeScript clients into a temporary directory, and compares three calls on one daemon:

    client   Client.push
    wrapped  Producer.send, with a callback that wakes the caller
    push     Producer.push

The calls take turns, and each rate is the median of its turns. Then the client and push each run through 20
graceful restarts. Build bin/weir first.
"""

import json
import shutil
import statistics
import subprocess
import tempfile
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
WEIR = ROOT / "bin" / "weir"
CALLS = ("client", "wrapped", "push")
TURNS = 11
TURN_SECONDS = 0.5
RESTARTS = 20

# Each program says that it is ready, pushes until it reads a line, and prints its acks, errors and seconds.
THREADS = """
import queue, sys, threading, time, weir
producer = weir.Producer()
def wrapped(record):
    outcome = queue.SimpleQueue()
    producer.send(record, outcome.put)
    assert outcome.get().error is None
call = {"client": weir.Client().push, "wrapped": wrapped, "push": producer.push}[sys.argv[1]]
results, stop = [], []
def work():
    while not stop:
        try:
            call('{"order":1}')
            results.append(True)
        except weir.WeirError:
            results.append(False)
threads = [threading.Thread(target=work) for _ in range(32)]
began = time.monotonic()
for thread in threads:
    thread.start()
print(flush=True)
stop.append(input())
for thread in threads:
    thread.join()
print(sum(results), results.count(False), time.monotonic() - began)
"""
ASYNCIO = """
import asyncio, sys, time, weir
async def main():
    producer = weir.AsyncProducer()
    async def wrapped(record):
        assert (await (await producer.submit(record))).error is None
    call = {"client": weir.AsyncClient().push, "wrapped": wrapped, "push": producer.push}[sys.argv[1]]
    results, stop = [], asyncio.ensure_future(asyncio.to_thread(input))
    async def work():
        while not stop.done():
            try:
                await call('{"order":1}')
                results.append(True)
            except weir.WeirError:
                results.append(False)
    began = time.monotonic()
    print(flush=True)
    await asyncio.gather(*[work() for _ in range(50)])
    print(sum(results), results.count(False), time.monotonic() - began)
asyncio.run(main())
"""
NODE = """
const { Client, Producer } = require("weir-client");
const client = new Client(), producer = new Producer();
const call = {
  client: (record) => client.push(record),
  wrapped: (record) => new Promise((ok, fail) => producer.send(record, (o) => (o.error ? fail(o.error) : ok()))),
  push: (record) => producer.push(record),
}[process.argv[1]];
let acks = 0, errors = 0, stop = false;
process.stdin.on("data", () => (stop = true));
const work = async () => { while (!stop) await call('{"order":1}').then(() => acks++, () => errors++); };
const began = performance.now();
console.log();
Promise.all(Array.from({ length: 50 }, work)).then(() => {
  console.log(acks, errors, (performance.now() - began) / 1000);
  return client.close();
});
"""
PROGRAMS = {
    "Python, threads": ["venv/bin/python", "-c", THREADS],
    "Python, asyncio": ["venv/bin/python", "-c", ASYNCIO],
    "TypeScript": ["node", "-e", NODE],
}


class Bench:
    """A daemon whose delivery is paused, so that its backlog grows by all that is stored."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory

    def run(self, *command: str | Path) -> str:
        return subprocess.run(command, cwd=self.directory, check=True, stdout=subprocess.PIPE, text=True).stdout

    def install(self) -> None:
        generated = shutil.ignore_patterns("node_modules", "dist", "build", ".venv")
        for language in ("python", "typescript"):
            shutil.copytree(ROOT / "clients" / language, self.directory / language, ignore=generated)
        self.run("python3", "-m", "venv", "venv")
        self.run("venv/bin/pip", "install", "--disable-pip-version-check", "./python")
        self.run("sh", "-c", "cd typescript && npm ci --silent && npm pack --silent")
        self.run("npm", "install", "--prefix", ".", *self.directory.glob("typescript/*.tgz"))

    def start(self) -> None:
        self.daemon = subprocess.Popen([WEIR, "run", "--admin", ""], cwd=self.directory, stderr=subprocess.DEVNULL)
        self.run(WEIR, "health", "--wait", "1m")
        self.run(WEIR, "drain", "pause")

    def stop(self) -> None:
        self.daemon.terminate()
        self.daemon.wait()

    def backlog_bytes(self) -> int:
        return int(json.loads(self.run(WEIR, "status", "--json"))["backlog_bytes"])

    def turn(self, command: list[str], restarts: int) -> dict[str, float]:
        before = self.backlog_bytes()
        pipe = subprocess.PIPE
        with subprocess.Popen(command, cwd=self.directory, stdin=pipe, stdout=pipe, text=True) as program:
            assert program.stdout is not None
            program.stdout.readline()
            for _ in range(restarts):
                time.sleep(0.2)
                self.stop()
                self.start()
            time.sleep(TURN_SECONDS)
            acks, errors, seconds = map(float, program.communicate("\n")[0].split())
        return {"rate": acks / seconds, "bytes": (self.backlog_bytes() - before) / acks, "errors": errors}

    def report(self, name: str, program: list[str]) -> None:
        turns = [{call: self.turn([*program, call], 0) for call in CALLS} for _ in range(TURNS)]
        for call in CALLS:
            rate, size = (statistics.median(turn[call][key] for turn in turns) for key in ("rate", "bytes"))
            line = f"{name:16} {call:8} {rate:7.0f} pushes/s {size:4.0f} bytes on disk for each"
            if call != "wrapped":
                result = self.turn([*program, call], RESTARTS)
                line += f", {result['errors']:.0f} errors in {RESTARTS} restarts"
            print(line, flush=True)


def main() -> None:
    with tempfile.TemporaryDirectory() as directory:
        bench = Bench(Path(directory))
        bench.install()
        bench.start()
        try:
            for name, program in PROGRAMS.items():
                bench.report(name, program)
        finally:
            bench.stop()


if __name__ == "__main__":
    main()
