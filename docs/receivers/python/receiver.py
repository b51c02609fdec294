"""An endpoint for weir that stores each record once: receiver.py ADDRESS FILE.

It responds with 200 only after the record's line is on stable storage. A duplicate, recognized
by its key, also gets a 200 but is not stored again. It takes the formats raw, request and ndjson,
and templates that write one line for each record.
"""

import base64
import hashlib
import json
import os
import sys
import threading
from collections.abc import Iterator
from email.message import Message
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


def positions(header: str) -> Iterator[str]:
    """Expand a Weir-Positions like "A=1-2,5 B=1" to A=1, A=2, A=5 and B=1."""
    for group in header.split():
        segment, _, ranges = group.rpartition("=")
        for text in ranges.split(","):
            first, _, last = text.partition("-")
            for index in range(int(first), int(last or first) + 1):
                yield f"{segment}={index}"


def records_of(headers: Message, body: bytes) -> dict[str, bytes]:
    """Return the records of a request by their keys, or raise ValueError."""
    if "Weir-Positions" in headers:
        lines = body.removesuffix(b"\n").split(b"\n")
        placed = zip(positions(headers["Weir-Positions"]), lines, strict=True)
        # A machine that is restored from a snapshot uses positions again, so the bytes count too.
        return {f"{position} {hashlib.sha256(line).hexdigest()}": line for position, line in placed}
    # In a forwarded request, Idempotency-Key is the client's, and other records may have it too.
    key = headers["Weir-Record-Id"] or headers["Idempotency-Key"]
    if not key:
        raise ValueError("the request has no key")
    return {key: body}


class Store:
    def __init__(self, path):
        self.lock = threading.Lock()
        self.seen = set()
        self.file = open(path, "a+b")
        self.file.seek(0)
        text = b""
        for text in self.file:
            try:
                self.seen.add(json.loads(text)["key"])
            except ValueError:
                pass  # torn by a crash, so never acknowledged
        if text and not text.endswith(b"\n"):
            self.file.write(b"\n")
        self.sync()  # an earlier run may have died between a write and its sync

    def sync(self):
        self.file.flush()
        os.fsync(self.file.fileno())

    def keep(self, records: dict[str, bytes]) -> None:
        with self.lock:
            try:
                for key, body in records.items():
                    if key not in self.seen:
                        line = {"key": key, "body": base64.b64encode(body).decode()}
                        self.file.write(json.dumps(line).encode() + b"\n")
                self.sync()
            except OSError:
                os._exit(1)  # the file's state is unknown: restart and reread it
            self.seen.update(records)


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_POST(self):
        length = int(self.headers["Content-Length"])
        body = self.rfile.read(length)
        if len(body) == length:
            try:
                self.server.store.keep(records_of(self.headers, body))
                status = 200
            except ValueError:
                status = 400
        else:
            status = 503  # the connection broke; weir will retry
        self.send_response(status)
        self.send_header("Content-Length", "0")
        self.end_headers()

    def log_message(self, *_):
        pass


def main():
    host, port = sys.argv[1].rsplit(":", 1)
    server = ThreadingHTTPServer((host, int(port)), Handler)
    server.store = Store(sys.argv[2])
    print("receiving", flush=True)
    server.serve_forever()


main()
