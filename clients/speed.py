#!/usr/bin/env python3
"""Compare each client's records per second with those of an earlier commit, on today's daemon.

The two take turns, and the figures are medians. Build bin/weir first.
"""

from __future__ import annotations

import argparse
import os
import re
import shutil
import statistics
import subprocess
import tempfile
from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parents[1]
WEIR = ROOT / "bin" / "weir"
# Measurements that the earlier commit may lack.
PROGRAMS = ("clients/go/internal/speed/main.go", "clients/java/src/test/java/io/github/weiragent/Speed.java")


class Client(NamedTuple):
    """Shell commands that run in the client's directory. The daemon's socket is $DATA/weir.sock."""

    build: str
    measure: str


CLIENTS = {
    "go": Client("go build -o speed ./internal/speed", 'cd "$DATA" && "$OLDPWD/speed"'),
    "c": Client("cmake -S . -B out && cmake --build out --target live", 'out/live "$DATA/weir.sock" bench 0.6'),
    "rust": Client(
        "cargo test --release --test live --no-run", "cargo test --release --test live speed -- --nocapture"
    ),
    "typescript": Client(
        "npm ci --ignore-scripts && npm run build && npx --no-install tsc -p tsconfig.test.json",
        "node --test --test-name-pattern=speed build/test/live.test.js",
    ),
    "java": Client(
        "mvn -B test-compile", 'java -cp target/classes:target/test-classes io.github.weiragent.Speed "$DATA/weir.sock"'
    ),
    "python": Client(
        "python3 -m venv env && env/bin/pip install pytest .", "env/bin/pytest -k test_speed tests/test_live.py"
    ),
}


def shell(command: str, directory: Path) -> str:
    done = subprocess.run(
        ["bash", "-o", "pipefail", "-c", command], cwd=directory, capture_output=True, text=True, check=False
    )
    if done.returncode != 0:
        raise SystemExit(f"{command}: failed in {directory}\n{done.stdout}{done.stderr}")
    return done.stdout


def rates(language: str, output: str) -> dict[str, float]:
    """Return the figures in a measurement's output, by the name of their row."""
    found: dict[str, float] = {}
    for line in re.sub(r"\x1b\[[0-9;]*m", "", output).splitlines():
        if "one at a time" not in line:
            continue
        name = f"{language}, asyncio" if "asyncio" in line else language
        one, many, *more, batches = map(float, re.findall(r"\d+", re.sub(r"\b256 in|1,000", "", line)))
        found |= {f"{name}, one at a time": one, f"{name}, producer": many, f"{name}, batches": batches}
        if language == "c":  # before send_all, send buffered as that does
            found["c, producer with send_all"] = more[0] if more else many
    return found


def compare(language: str, trees: list[Path], passes: int) -> None:
    client = CLIENTS[language]
    runs: dict[Path, list[dict[str, float]]] = {tree: [] for tree in trees}
    for tree in trees:
        shell(client.build, tree / "clients" / language)
    for turn in range(passes):
        for tree in trees[:: -1 if turn % 2 else 1]:
            runs[tree].append(rates(language, shell(client.measure, tree / "clients" / language)))
    for row in runs[trees[0]][0]:
        new, old = (statistics.median(run[row] for run in runs[tree]) for tree in trees)
        print(f"{row:32}{new:12,.0f}{old:12,.0f}{new / old:8.2f}", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("commit", help="the earlier commit")
    parser.add_argument("--passes", type=int, default=5)
    parser.add_argument("--only", action="append", choices=CLIENTS, help="a language (repeatable)")
    args = parser.parse_args()
    with tempfile.TemporaryDirectory() as temporary:
        new, old, data = (Path(temporary, name) for name in ("new", "old", "data"))
        os.environ.update(WEIR_BIN=str(WEIR), DATA=str(data), COMMIT=args.commit, NEW=str(new), OLD=str(old))
        shell('mkdir "$NEW" && git ls-files -z -co --exclude-standard | tar -c --null -T - | tar -x -C "$NEW"', ROOT)
        shell('mkdir "$OLD" && git archive "$COMMIT" | tar -x -C "$OLD"', ROOT)
        for program in PROGRAMS:
            (old / program).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(new / program, old / program)
        run = [str(WEIR), "run", "--data-dir", str(data), "--sink", "discard", "--admin", "", "--log-level", "error"]
        with subprocess.Popen(run) as daemon:
            try:
                shell('"$WEIR_BIN" health --socket "$DATA/weir.sock" --wait 60s', ROOT)
                print(f"{'records per second':32}{'this tree':>12}{args.commit:>12}{'ratio':>8}")
                for language in args.only or CLIENTS:
                    compare(language, [new, old], args.passes)
            finally:
                daemon.terminate()


if __name__ == "__main__":
    main()
