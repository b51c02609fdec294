"""The conformance vectors for weida's Web binding (docs/weida/protocol.md, "Web connections")."""

import hashlib

TYPES = ["OPEN", "DATA", "LAST", "RESET", "STOP", "WINDOW", "TOTAL", "STREAMS", "PING", "PONG", "CLOSE", "RECEIPT"]


def varint(value: int, size: int = 0) -> bytes:
    size = size or next(n for n in (1, 2, 4, 8) if value < 1 << (8 * n - 2))
    return ((size.bit_length() - 1) << (8 * size - 2) | value).to_bytes(size, "big")


def head(kind: str, a: int, b: int, size: int = 0) -> bytes:
    return bytes([TYPES.index(kind)]) + varint(a, size) + varint(b, size)


def frame(name: str, kind: str, a: int, b: int | bytes, size: int = 0) -> dict[str, object]:
    """A valid frame. The numbers are decimal strings, since they may have 62 bits."""
    number, data = (len(b), b) if isinstance(b, bytes) else (b, b"")
    vector: dict[str, object] = {
        "name": name, "hex": (head(kind, a, number, size) + data).hex(), "verdict": "ok",
        "type": TYPES.index(kind), "a": str(a), "b": str(number), "bytes": data.hex(),
    }
    if size:
        vector["reencoded"] = (head(kind, a, number) + data).hex()
    return vector


def invalid(name: str, data: bytes, verdict: str) -> dict[str, object]:
    return {"name": name, "hex": data.hex(), "verdict": verdict}


def frames() -> list[dict[str, object]]:
    return [
        frame("open", "OPEN", 1 << 20, b""),
        frame("open_token", "OPEN", 1 << 20, b"EXAMPLEEXAMPLEEXAMPLE234567"),
        frame("open_longest_token", "OPEN", 0, b"t" * 512),
        frame("data", "DATA", 0, bytes.fromhex("570105a100622f74")),
        frame("last", "LAST", 0, b"hi"),
        frame("last_empty", "LAST", 7, b""),
        frame("reset", "RESET", 2, 3),
        frame("stop", "STOP", 3, 7),
        frame("window", "WINDOW", 4, 2 << 20),
        frame("total", "TOTAL", 0, 16 << 20),
        frame("total_largest", "TOTAL", 0, (1 << 62) - 1),
        frame("streams_exchanges", "STREAMS", 0, 1024),
        frame("streams_one_way", "STREAMS", 1, 2048),
        frame("ping", "PING", 0, 1),
        frame("pong", "PONG", 0, 1),
        frame("close", "CLOSE", 6, b"shutting down"),
        frame("receipt", "RECEIPT", 2, 0),
        frame("wide_numbers", "LAST", 2, b"hi", 8),
        invalid("type_alone", b"\x01", "Incomplete"),
        invalid("number_cut", b"\x08\x00\x40", "Incomplete"),
        invalid("bytes_cut", head("DATA", 0, 2) + b"h", "Incomplete"),
        invalid("unknown_type", b"\x0c", "Violation"),
        invalid("token_too_long", head("OPEN", 0, 513), "Violation"),
        invalid("data_too_long", head("DATA", 0, 16385), "Violation"),
        invalid("last_too_long", head("LAST", 0, (1 << 62) - 1), "Violation"),
        invalid("reason_too_long", head("CLOSE", 0, 257), "Violation"),
    ]


def violations() -> list[dict[str, object]]:
    """What a dialling side sends after its OPEN to a listener that grants 2 streams of each kind, 4 bytes on
    each, and 6 in all. The listener closes with PROTOCOL_VIOLATION at the last frame and not before."""
    def data(kind: str, stream: int, size: int) -> bytes:
        return head(kind, stream, size) + bytes(size)

    cases = {
        "second_open": [head("OPEN", 0, 0)],
        "too_many_exchanges": [data("DATA", 4, 1), data("DATA", 8, 1)],
        "too_many_one_way": [head("RESET", 6, 3), head("RESET", 10, 3)],
        "beyond_stream_window": [data("DATA", 0, 4), data("DATA", 0, 1)],
        "beyond_total": [data("DATA", 0, 4), data("DATA", 2, 2), data("DATA", 4, 1)],
        "data_after_last": [data("LAST", 2, 1), data("DATA", 2, 1)],
        "data_after_reset": [head("RESET", 2, 3), data("LAST", 2, 0)],
        "stop_from_the_writer": [head("STOP", 2, 3)],
        "data_from_the_reader": [data("DATA", 3, 1)],
        "stream_not_opened": [head("WINDOW", 1, 9)],
        "unknown_kind": [head("STREAMS", 2, 1)],
        "pong_without_ping": [head("PONG", 0, 1 << 40)],
    }
    return [{"name": name, "frames": [f.hex() for f in sent]} for name, sent in cases.items()]


def content() -> dict[str, object]:
    tokens = ["EXAMPLEEXAMPLEEXAMPLE234567", "ein längeres Geheimnis"]
    return {
        "wire_version": 0, "types": TYPES, "frames": frames(), "violations": violations(),
        "tokens": [
            {"token": t, "fingerprint": "sha256:" + hashlib.sha256(b"weida token:" + t.encode()).hexdigest()}
            for t in tokens
        ],
    }
