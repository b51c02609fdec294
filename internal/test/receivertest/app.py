"""A typical application: it accepts one record per request and stores it in SQLite."""

import os
import sqlite3

from flask import Flask, request

app = Flask(__name__)


@app.post("/records")
def store():
    record = request.get_json()
    with sqlite3.connect(os.environ["DATABASE"]) as db:
        db.execute("PRAGMA synchronous = NORMAL")  # with WAL: no sync for each record
        key = request.headers["Idempotency-Key"]
        db.execute("INSERT OR IGNORE INTO records VALUES (?, ?)", (key, record["n"]))
    return "", 204
