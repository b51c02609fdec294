"""An endpoint for weir's raw format that stores each record once: receiver.py ADDRESS FILE.

It responds with 200 only after the record's line is on stable storage. A duplicate, recognized
by its Idempotency-Key, also gets a 200 but is not stored again.
"""

import base64
import json
import os
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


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

    def keep(self, key, body):
        with self.lock:
            if key in self.seen:
                return
            line = {"key": key, "body": base64.b64encode(body).decode()}
            try:
                self.file.write(json.dumps(line).encode() + b"\n")
                self.sync()
            except OSError:
                os._exit(1)  # the file's state is unknown: restart and reread it
            self.seen.add(key)


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_POST(self):
        length = int(self.headers["Content-Length"])
        body = self.rfile.read(length)
        if len(body) == length:
            self.server.store.keep(self.headers["Idempotency-Key"], body)
            status = 200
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
