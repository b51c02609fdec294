"""Answers the line protocol of conformance/README.md with the package's codec."""

import sys

from weida import _wire as wire
from weida._cbor import Violation

KINDS = {cls.__name__.lower(): cls for cls, _, _ in wire._KINDS}
TEXTS = {"endpoint", "content_type", "traceparent", "tracestate", "topic", "message", "filter"}
LISTS = {"versions", "capabilities", "required_capabilities", "report"}


def unhex(text):
    return b"" if text == "-" else bytes.fromhex(text)


def show(value):
    if isinstance(value, (str, bytes)):
        return (value.encode() if isinstance(value, str) else value).hex()
    if isinstance(value, dict):
        return ",".join(f"{key}:{level}" for key, level in value.items())
    return ",".join(map(str, value)) if isinstance(value, list) else str(value)


def decode_frame(data):
    frame, _ = wire.decode(unhex(data))
    fields = dict(vars(frame))
    fields.update({f"x{key}": value for key, value in fields.pop("extensions", {}).items()})
    words = [f"{name}={show(value)}" for name, value in fields.items() if value is not None and value != {}]
    return " ".join([type(frame).__name__.lower(), *words])


def encode_frame(kind, *words):
    fields = {}
    for name, _, value in (word.partition("=") for word in words):
        if name in TEXTS:
            fields[name] = bytes.fromhex(value).decode()
        elif name in LISTS:
            fields[name] = [int(n) for n in value.split(",") if n]
        elif name in ("offered", "required"):
            fields[name] = dict(map(int, pair.split(":")) for pair in value.split(","))
        elif name.startswith("x"):
            fields.setdefault("extensions", {})[int(name[1:])] = bytes.fromhex(value)
        else:
            fields[name] = bytes.fromhex(value) if name == "producer" else int(value)
    return wire.encode(KINDS[kind](**fields)).hex()


def decode_record(data):
    """The package requests no reports, so only its parts are checked here."""
    level, at = wire.decode_varint(unhex(data), 0)
    return f"{wire._check_level(level)} {wire.decode_varint(unhex(data), at)[0]}"


def decode_batch(data):
    messages = wire.decode_batch(unhex(data)).messages
    return " ".join(f"{wire._split(wire.encode(header))[1].hex()}/{body.hex()}" for header, body in messages)


def encode_batch(*words):
    """The package sends no batches, so only its parts are checked here."""
    pairs = [map(bytes.fromhex, word.split("/")) for word in words]
    messages = [wire.encode(wire._decode_header(1, header)) + body for header, body in pairs]
    return b"".join(wire.encode_varint(len(message)) + message for message in messages).hex()


def match(pattern, topic):
    return "yes" if wire.matches(wire.check_filter(unhex(pattern).decode()), unhex(topic).decode()) else "no"


def negotiate(*frames):
    ours, theirs = (wire.decode(unhex(frame))[0] for frame in frames)
    version, agreed = wire.negotiate(ours, theirs)
    return f"{version} {theirs.max_header_bytes} {show(agreed).replace(',', ' ') or 'core'}"


OPERATIONS = {
    "decode-weida_frame": decode_frame,
    "encode-weida_frame": encode_frame,
    "decode-weida_record": decode_record,
    "encode-weida_record": lambda level, offset: wire.encode_record(int(level), int(offset)).hex(),
    "decode-weida_varint": lambda data: wire.decode_varint(unhex(data), 0)[0],
    "encode-weida_varint": lambda n: wire.encode_varint(int(n)).hex(),
    "decode-weida_batch": decode_batch,
    "encode-weida_batch": encode_batch,
    "weida_match": match,
    "weida_negotiate": negotiate,
}

for line in sys.stdin:
    operation, *arguments = line.split()
    try:
        print("ok", OPERATIONS[operation](*arguments), flush=True)
    except Violation as verdict:
        print("err", verdict, flush=True)
