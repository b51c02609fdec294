"""Vectors for weida's record batches (docs/weida/protocol.md) and their envelopes (docs/spec/format.md)."""

import hashlib
import struct
from dataclasses import dataclass, replace

Vector = dict[str, object]
WITH_DETAILS = 3


@dataclass(frozen=True)
class Record:
    index: int
    appended: int
    payload: bytes
    given_id: bytes = bytes(32)
    details: bytes = b""


@dataclass(frozen=True)
class Run:
    records: list[Record]
    kind: int = 0
    segment: bytes = b"shard_00/seg_00000001-00000000000000aa.wab.sealed"
    host: bytes = b"edge-1"
    source: bytes = b"socket"
    via: bytes = b"\x01\x02\x03\x04\x05\x06\x07\x08"


def number(n: int) -> bytes:
    n %= 1 << 64
    out = bytearray()
    while n >= 0x80:
        out.append(n & 0x7F | 0x80)
        n >>= 7
    out.append(n)
    return bytes(out)


def text(b: bytes) -> bytes:
    return number(len(b)) + b


def head(run: Run) -> bytes:
    return number(run.kind) + b"".join(text(b) for b in (run.segment, run.host, run.source, b"", run.via))


def details(run: Run, r: Record) -> bytes:
    return text(r.details) if run.kind == WITH_DETAILS else b""


def differences(values: list[int]) -> bytes:
    return b"".join(number(value - (values[i - 1] if i else 0)) for i, value in enumerate(values))


def plain(runs: list[Run]) -> bytes:
    out = b""
    for run in runs:
        out += head(run) + number(len(run.records))
        if run.segment:
            out += differences([r.index for r in run.records])
        else:
            out += b"".join(r.given_id for r in run.records)
        out += differences([r.appended for r in run.records])
        out += b"".join(details(run, r) for r in run.records)
        out += b"".join(number(len(r.payload)) for r in run.records)
    return out + b"".join(r.payload for run in runs for r in run.records)


def frame(content: bytes) -> bytes:
    """Returns a zstd frame with one raw block (RFC 8878, section 3.1.1)."""
    block = (len(content) << 3 | 1).to_bytes(3, "little")
    return b"\x28\xb5\x2f\xfd\xa0" + struct.pack("<I", len(content)) + block + content


def described(run: Run, r: Record) -> Vector:
    hashed = struct.pack("<Q", len(run.segment)) + run.segment + struct.pack("<QQ", r.index, len(r.payload))
    record_id = hashlib.sha256(hashed + r.payload).digest() if run.segment else r.given_id
    place = number(r.index) if run.segment else r.given_id
    return {
        "kind": run.kind,
        "segment": run.segment.decode(),
        "host": run.host.decode(),
        "source": run.source.decode(),
        "index": r.index,
        "appended": str(r.appended),
        "details": r.details.decode(),
        "payload": r.payload.hex(),
        "id": "sha256:" + record_id.hex(),
        "envelope": (b"\x01" + head(run) + struct.pack("<q", r.appended) + place + details(run, r)).hex(),
    }


def batch(name: str, count: int, size: int, body: bytes) -> Vector:
    return {"name": name, "header": (number(count) + number(size) + number(0)).hex(), "body": body.hex()}


def valid(name: str, runs: list[Run], cut: int = 0) -> Vector:
    whole = plain(runs)
    body = frame(whole[:cut]) + frame(whole[cut:]) if cut else frame(whole)
    records = [described(run, r) for run in runs for r in run.records]
    return {**batch(name, len(records), len(whole), body), "records": records}


def damaged(name: str, count: int, whole: bytes, more: int = 0) -> Vector:
    return {**batch(name, count, len(whole) + more, frame(whole)), "error": "Damaged"}


def batches() -> list[Vector]:
    now = 1_790_000_000_123_456_789
    one = Run([Record(1, now, b"hello")])
    several = Run([Record(7, now, b"a"), Record(8, now, b"bb"), Record(300, now + 5, b"c"), Record(2, now - 9, b"d")])
    placeless = Run([Record(0, 0, b"x", bytes(range(32))), Record(0, 0, b"")], segment=b"")
    line = Record(1, now, b"started", details=b'{"time":"2026-09-21T14:13:20Z","pod":"web-1"}')
    lines = Run([line, Record(2, now, b"bare")], kind=WITH_DETAILS, source=b"file")
    return [
        valid("empty", []),
        valid("one record", [one]),
        valid("two frames", [one], cut=10),
        valid("gaps, and a step back", [several]),
        valid("runs of three heads", [one, placeless, replace(several, kind=1, source=b"file")]),
        valid("lines with details", [lines, one]),
        damaged("details of 4,097 bytes", 1, plain([replace(lines, records=[replace(line, details=b" " * 4097)])])),
        damaged("more records than it has", 2, plain([one])),
        damaged("fewer records than its run", 3, plain([several])),
        damaged("a cut payload", 1, plain([one])[:-1]),
        damaged("a byte after the payloads", 1, plain([one]) + b"!"),
        damaged("longer than declared", 1, plain([one]), more=-1),
        damaged("shorter than declared", 1, plain([one]), more=1),
        damaged("an empty run", 1, plain([Run([]), one])),
        damaged("index 0", 1, plain([Run([Record(0, now, b"x")])])),
        damaged("an unknown kind", 1, plain([replace(one, kind=4)])),
        damaged("a line break in a name", 1, plain([replace(one, host=b"a\nb")])),
        damaged("a name of 256 bytes", 1, plain([replace(one, host=b"h" * 256)])),
        damaged("a cut hop", 1, plain([replace(one, via=b"1234567")])),
        {**batch("8,193 records", 8193, 100_000, b""), "error": "TooLarge"},
        {**batch("a byte over 17 MiB", 1, (17 << 20) + 1, b""), "error": "TooLarge"},
    ]


def confirms() -> list[Vector]:
    two = b"\x01\x02\x00" + text(b"full") + b"\x04\x01\x01" + text(b"loop")
    refusals = [
        {"first": 1, "count": 2, "final": False, "reason": "full"},
        {"first": 4, "count": 1, "final": True, "reason": "loop"},
    ]
    return [
        {"name": "all stored", "records": 5, "payload": ""},
        {"name": "two refusals", "records": 5, "payload": two.hex(), "refusals": refusals},
        {"name": "beyond the batch", "records": 4, "payload": two.hex(), "error": "Damaged"},
        {"name": "cut", "records": 5, "payload": two[:-1].hex(), "error": "Damaged"},
    ]


def content() -> Vector:
    return {"wire_version": 0, "batches": batches(), "confirms": confirms()}
