"""The vectors for docs/spec/wire.md, "Numbered pushes": one conversation with a new daemon."""

import struct
import zlib
from typing import Any

PUSH_NUMBERED, PROGRESS, NACK = 0xF0, 0xF1, 0x03
OLDEST, RESENT, CLAIM, POSITION = 1, 2, 4, 16
STORED, MAYBE_TWICE, FENCED = 0, 1, 2
A, B = bytes(range(16)), bytes(range(100, 132, 2))


def frame(mtype: int, payload: bytes) -> bytes:
    head = b"WEIR" + struct.pack("<BBBBI", 1, mtype, 1, 0, len(payload))
    return head + struct.pack("<I", zlib.crc32(head)) + payload + struct.pack("<I", zlib.crc32(payload))


def body(token: bytes, name: bytes, flags: int, first: int, records: list[bytes]) -> bytes:
    out = bytes([1, flags]) + token + struct.pack("<QB", first, len(name)) + name
    if records:
        out += struct.pack("<BH", 1, len(records)) + b"".join(struct.pack("<I", len(r)) + r for r in records)
    return out


def push(note: str, who: tuple[bytes, bytes], flags: int, numbers: range, status: int | None) -> dict[str, Any]:
    """Return a push of the records with these numbers. Without a status, it gets Nack(InternalError)."""
    records = [b"record %d" % n for n in numbers]
    reply = frame(NACK, b"\x06") if status is None else frame(PROGRESS, struct.pack("<BBQ", 1, status, numbers[-1]))
    return exchange(note, who, (flags, numbers[0]), records, reply)


def question(note: str, who: tuple[bytes, bytes], flags: int, answer: int) -> dict[str, Any]:
    return exchange(note, who, (flags, 0), [], frame(PROGRESS, struct.pack("<BBQ", 1, STORED, answer)))


def exchange(
    note: str, who: tuple[bytes, bytes], start: tuple[int, int], records: list[bytes], reply: bytes
) -> dict[str, Any]:
    (token, name), (flags, first) = who, start
    fields = {"token": token.hex(), "name": name.hex(), "flags": flags, "first": str(first),
              "records": [r.hex() for r in records]}
    request = frame(PUSH_NUMBERED, body(token, name, flags, first, records))
    return {"note": note, "fields": fields, "request": request.hex(), "reply": reply.hex(), "connection": "open"}


def malformed(note: str, payload: bytes, reason: int) -> dict[str, Any]:
    return {"note": note, "request": frame(PUSH_NUMBERED, payload).hex(),
            "reply": frame(NACK, bytes([reason])).hex(), "connection": "closed"}


def content() -> dict[str, Any]:
    unnamed, other, first, second = (A, b""), (B, b""), (A, "b\u00fccher".encode()), (B, "b\u00fccher".encode())
    good = body(A, b"n", OLDEST, 1, [b"x"])
    exchanges = [
        push("a new producer", unnamed, OLDEST, range(1, 3), STORED),
        push("a pipelined frame", unnamed, 0, range(3, 4), STORED),
        push("a repeat that goes further", unnamed, OLDEST | RESENT, range(2, 5), STORED),
        push("a frame after one that is not stored", unnamed, 0, range(6, 7), None),
        push("the producer has given up record 5", unnamed, OLDEST, range(6, 7), STORED),
        push("a resend from a producer that the daemon does not know", other, OLDEST | RESENT, range(7, 8),
             MAYBE_TWICE),
        question("a new name", first, CLAIM, 0),
        push("a named producer", first, OLDEST, range(11, 13), STORED),
        question("a question alone fences nobody", second, 0, 12),
        push("so the first instance goes on", first, OLDEST, range(13, 14), STORED),
        question("a second instance claims the name", second, CLAIM, 13),
        push("the first instance is fenced", first, OLDEST, range(14, 15), FENCED),
        push("the second continues", second, OLDEST, range(14, 15), STORED),
        push("the longest name and a number over 53 bits", (A, b"n" * 255), OLDEST, range(2**62, 2**62 + 1), STORED),
        malformed("no payload", b"", 0x0B),
        malformed("the name is cut short", good[:27], 0x0B),
        malformed("a number without a batch", good[:28], 0x0B),
        malformed("a question with a batch", body(A, b"", 0, 0, [b"x"]), 0x0B),
        malformed("a number over 63 bits", body(A, b"", OLDEST, 2**63, [b"x"]), 0x0B),
        malformed("a later version", b"\x02" + good[1:], 0x0B),
        malformed("an unknown flag", body(A, b"", 8, 1, [b"x"]), 0x09),
        malformed("an empty record", body(A, b"", OLDEST, 1, [b""]), 0x07),
    ]
    stored = [1, 2, 3, 4, 6, 7, 11, 12, 13, 14, 2**62]
    return {
        "wire_version": 1,
        "types": [{"number": PUSH_NUMBERED, "name": "PushNumbered"}, {"number": PROGRESS, "name": "Progress"}],
        "exchanges": exchanges,
        "stored": [(b"record %d" % n).hex() for n in stored],
    }


def positioned(
    note: str, who: tuple[bytes, bytes], start: tuple[int, int], position: bytes, reply: bytes
) -> dict[str, Any]:
    """Return a push of one record, or a question, with the flag for a position."""
    (token, name), (flags, first) = who, start
    records = [b"record %d" % first] if first else []
    plain, at = body(token, name, flags | POSITION, first, records), 27 + len(name)
    result = exchange(note, who, (flags | POSITION, first), records, frame(PROGRESS, reply))
    result["fields"]["position"] = position.hex()
    result["request"] = frame(PUSH_NUMBERED, plain[:at] + bytes([len(position)]) + position + plain[at:]).hex()
    return result


def positions() -> dict[str, Any]:
    """Return the conversation for "Positions"."""
    first, second, longest = (A, b"orders"), (B, b"orders"), bytes(range(255))
    ack, standing = struct.Struct("<BBQ").pack, struct.Struct("<BBQQQ").pack
    exchanges = [
        positioned("a new name", first, (CLAIM, 0), b"", standing(1, STORED, 0, 0, 0)),
        positioned("a record with a position", first, (OLDEST, 1), b"row 10", ack(1, STORED, 1)),
        positioned("the longest position", first, (0, 2), longest, ack(1, STORED, 2)),
        positioned("a repeat does not move it back", first, (OLDEST | RESENT, 1), b"row 10", ack(1, STORED, 1)),
        positioned("records 3 and 4 were refused, and 5 has no position", first, (OLDEST, 5), b"", ack(1, STORED, 5)),
        positioned("a second instance resumes", second, (CLAIM, 0), b"", standing(1, STORED, 5, 2, 4) + longest),
        positioned("a position without a record", second, (0, 0), b"end", standing(1, STORED, 5, 2, 4) + b"end"),
        positioned("the first instance cannot set one", first, (0, 0), b"x", standing(1, FENCED, 5, 2, 4) + b"end"),
        question("without the flag, the answer is short", second, 0, 5),
        malformed("no length of the position", body(A, b"n", POSITION, 0, []), 0x0B),
        malformed("the position is cut short", body(A, b"n", POSITION, 0, []) + b"\x02x", 0x0B),
        malformed("a position without a name", body(A, b"", POSITION, 0, []) + b"\x01x", 0x0B),
    ]
    return {"wire_version": 1, "exchanges": exchanges, "stored": [(b"record %d" % n).hex() for n in (1, 2, 5)]}
