#!/usr/bin/env python3
"""Usage: examples.py COMMIT...

Runs the client examples and the example configurations of releases, unchanged, with the libraries of
this checkout and bin/weir. They name system paths and other hosts, so they run in a mount and a
network namespace of their own, in which every host is loopback. It needs root and the toolchains.
"""

import base64
import binascii
import contextlib
import http.server
import json
import os
import re
import shutil
import socket
import ssl
import subprocess
import sys
import tempfile
import threading
import time
import urllib.request
from collections.abc import Callable, Iterator
from pathlib import Path

ROOT = Path(__file__).resolve().parents[3]
CLIENTS = ROOT / "clients"
WEIR = ROOT / "bin/weir"
SOCKET = "/run/weir/weir.sock"
HANG_SECONDS = 120
LINES = ["first", "zwölf", "last"]
GO_PACKAGES = ("clients/go", "weida", "wab")


def run(*command: str | Path, cwd: Path = ROOT, stdin: bytes = b"") -> bytes:
    done = subprocess.run(command, cwd=cwd, input=stdin, capture_output=True, check=False)
    if done.returncode:
        sys.exit(f"{command} failed:\n{(done.stdout + done.stderr).decode()}")
    return done.stdout


def until(what: str, ready: Callable[[], bool]) -> None:
    deadline = time.monotonic() + HANG_SECONDS
    while not ready():
        if time.monotonic() > deadline:
            sys.exit(f"still waiting for {what}")
        time.sleep(0.02)


def build(commit: str, release: Path) -> None:
    """Extract a release's examples, and compile them with the present libraries."""
    release.mkdir()
    run("tar", "-x", cwd=release, stdin=run("git", "archive", commit, "*example*"))
    old = release / "clients"
    run("gcc", "-I", CLIENTS / "c", "-o", release / "tail-c", old / "c/examples/tail_file.c", CLIENTS / "c/weir.c")
    run("javac", "-sourcepath", CLIENTS / "java/src/main/java", "-d", release, old / "java/examples/TailFile.java")
    (release / "node_modules").mkdir()
    (release / "node_modules/weir-client").symlink_to(CLIENTS / "typescript")
    (old / "rust/Cargo.toml").write_text(
        f'[package]\nname = "r{commit}"\nversion = "0.0.0"\nedition = "2021"\n'
        f'[dependencies]\nweir-client = {{ path = "{CLIENTS}/rust" }}\n'
    )
    run("cargo", "build", "--example", "tail_file", "--target-dir", release.parent / "target", cwd=old / "rust")
    shutil.copy(release.parent / "target/debug/examples/tail_file", release / "tail-rust")

    # The Go client's examples state no output, so go test would not call them.
    calls = re.findall(r"(?m)^func (Example\w*\(\))", (old / "go/example_test.go").read_text())
    (old / "go/all_test.go").write_text(
        f'package weir_test\nimport "testing"\nfunc TestAll(*testing.T) {{ {"; ".join(calls)} }}\n'
    )
    for package in GO_PACKAGES:
        files = (release / package).glob("*_test.go")
        run("go", "test", "-c", "-vet=off", "-ldflags=-s", "-o", release / package / "tests", *files)


@contextlib.contextmanager
def daemon(*flags: str | Path) -> Iterator[Path]:
    """Run weir with empty data, and yield its working directory."""
    shutil.rmtree("/var/lib/weir", ignore_errors=True)
    with tempfile.TemporaryDirectory() as name, Path(name, "log").open("w") as output:
        log = Path(output.name)
        # Here /var/lib is a tmpfs, on which a stop with a backlog would fail.
        env = {**os.environ, "WEIR_FAIL_IF_UNDELIVERED": "false"}
        weir = subprocess.Popen([WEIR, "run", *flags], cwd=name, stderr=output, env=env)
        try:
            until("weir", lambda: weir.poll() is not None or "push a first record" in log.read_text())
            yield Path(name)
            weir.terminate()
            if weir.wait(HANG_SECONDS) or "check the configuration" in log.read_text():
                sys.exit("weir failed, or warned about its configuration")
        except BaseException:
            weir.kill()
            print(log.read_text(), file=sys.stderr)
            raise


def delivered(home: Path) -> list[str]:
    text = (home / "weir-data/delivered.jsonl").read_bytes()
    return [json.loads(line)["payload"] for line in text.split(b"\n")[:-1]]


def check_tail(*command: str | Path) -> None:
    """Check a program that pushes the lines of a file."""
    with daemon("--socket", SOCKET) as home:
        (home / "input").write_bytes("\n".join([*LINES, ""]).encode())
        env = {**os.environ, "WEIR_SOCKET": SOCKET, "PYTHONPATH": str(CLIENTS / "python/src")}
        with subprocess.Popen([*command, home / "input"], env=env) as tail:
            try:
                until(f"the lines of {command}", lambda: delivered(home) == LINES)
            finally:
                tail.kill()


def check_clients(release: Path) -> None:
    check_tail(release / "tail-c")
    check_tail(release / "tail-rust")
    check_tail("java", "-cp", release, "TailFile")
    check_tail("python3", "-B", release / "clients/python/examples/tail.py")
    check_tail("node", release / "clients/typescript/examples/tail.mjs")
    with daemon("--socket", SOCKET) as home:
        for package in GO_PACKAGES:
            run(release / package / "tests", "-test.timeout=10m", cwd=home)
        wanted = {'{"event":"paid"}', "record", "one", "two", *(f"record {i}" for i in range(10_000))}
        until("the records of the Go examples", lambda: wanted <= set(delivered(home)))


class Endpoint(http.server.BaseHTTPRequestHandler):
    """Stands in for the destination of each HTTP sink, and appends the bodies to /run/received."""

    def do_POST(self) -> None:
        with Path("/run/received").open("ab") as received:
            received.write(self.rfile.read(int(self.headers["Content-Length"])))
        self.send_response_only(204)
        self.end_headers()


def nats_credentials() -> str:
    seed = b"\x95\x00" + os.urandom(32)  # the prefix marks a user's seed
    text = base64.b32encode(seed + binascii.crc_hqx(seed, 0).to_bytes(2, "little")).decode().rstrip("=")
    blocks = {"NATS USER JWT": "a.b.c", "USER NKEY SEED": text}
    return "".join(f"-----BEGIN {name}-----\n{body}\n------END {name}------\n\n" for name, body in blocks.items())


def provide(configurations: str) -> None:
    """Create the files and the HTTPS hosts that configurations name."""
    hosts = sorted(set(re.findall(r"[\w-]+\.example\.com", configurations)))
    certificate, key = "/run/cert.pem", "/run/tls-key"
    names = "subjectAltName=" + ",".join(f"DNS:{host}" for host in hosts)
    run("openssl", "req", "-x509", "-nodes", "-subj", "/CN=ca", "-addext", names, "-out", certificate, "-keyout", key)
    run("mount", "-n", "-t", "tmpfs", "-o", "mode=755", "none", "/etc")
    Path("/etc/hosts").write_text(f"127.0.0.2 {' '.join(hosts)}\n127.0.0.1 localhost {socket.gethostname()}\n")
    Path("/etc/weir").mkdir()
    contents = {".pem": Path(certificate).read_text(), ".creds": nats_credentials()}
    for name in re.findall(r'"(/etc/weir/[\w.-]+)"', configurations):
        Path(name).write_text(contents.get(Path(name).suffix, "secret"))
    os.environ.clear()  # no proxy, and no account of the user's
    os.environ.update(
        SSL_CERT_FILE=certificate,
        CREDENTIALS_DIRECTORY="/run",
        AWS_EC2_METADATA_DISABLED="true",
        AWS_ENDPOINT_URL="http://127.0.0.2:1",
    )
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(certificate, key)
    for port in (443, 4318):
        server = http.server.HTTPServer(("127.0.0.2", port), Endpoint)
        server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()


def check_configuration(file: Path) -> None:
    """Check that weir starts, acks a record and stops. An HTTP sink must also deliver it."""
    text = file.read_text()
    marker = f"2026-01-01 {file}".encode()
    with daemon("--config", file) as home:
        if "\n[source.http]" in text:
            urllib.request.urlopen("http://127.0.0.1:4318/v1/logs", marker, HANG_SECONDS).close()
        elif "\n[source.file]" in text:
            with Path("/var/log/app/app.log").open("ab") as log:
                log.write(marker + b"\n2026-01-02 ends the record before\n")
        else:
            run(WEIR, "push", "--config", file, cwd=home, stdin=marker)
        if '\ntype = "http"' in text:
            until(f"the record of {file}", lambda: marker in Path("/run/received").read_bytes())


def check(releases: list[Path]) -> None:
    if os.getpid() != 1:
        sys.exit("--isolated is only for the namespaces that this program creates")
    run("ip", "link", "set", "lo", "up")
    for path in ("/run", "/var/lib", "/var/log"):
        run("mount", "-n", "-t", "tmpfs", "-o", "mode=755", "none", path)
    Path("/run/weir").mkdir()
    Path("/run/received").touch()
    Path("/var/log/app").mkdir()
    for release in releases:
        check_clients(release)
        print(f"{release.name}: the examples in six languages work")
    files = {release.name: sorted(release.glob("deploy/examples/*.toml")) for release in releases}
    provide("".join(file.read_text() for some in files.values() for file in some))
    for commit, some in files.items():
        for file in some:
            check_configuration(file)
        print(f"{commit}: {len(some)} configurations work")


def main(arguments: list[str]) -> None:
    if not arguments:
        sys.exit(__doc__)
    if arguments[0] == "--isolated":
        check([Path(name) for name in arguments[1:]])
        return
    run("npm", "ci", "--prefer-offline", cwd=CLIENTS / "typescript")  # this builds it too
    with tempfile.TemporaryDirectory() as scratch:
        releases = [Path(scratch, commit) for commit in arguments]
        for release in releases:
            build(release.name, release)
        isolated = ["unshare", "--net", "--pid", "--kill-child", "--mount-proc"]
        sys.exit(subprocess.call([*isolated, sys.executable, __file__, "--isolated", *releases]))


if __name__ == "__main__":
    main(sys.argv[1:])
