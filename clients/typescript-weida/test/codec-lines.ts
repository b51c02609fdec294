// Answers the conformance runner's line protocol (conformance/README.md, "weida").
import { createInterface } from "node:readline";
import { concat, fromHex, Reader, toHex, toText, utf8, varint } from "../src/bytes.js";
import { Invalid } from "../src/errors.js";
import * as wire from "../src/wire.js";

const TEXTS = ["endpoint", "content_type", "traceparent", "tracestate", "topic", "message", "filter"];
const LISTS = ["versions", "capabilities", "required_capabilities", "report"];
const bytes = (hex = "") => fromHex(hex === "-" ? "" : hex);
const pairs = (g, between) => [...g].map(([key, level]) => `${key}:${level}`).join(between);

function show([name, value]) {
  if (name === "extensions") return [...value].map(([key, x]) => `x${key}=${toHex(x)}`).join(" ");
  if (typeof value === "string") value = utf8(value);
  return `${name}=${value instanceof Uint8Array ? toHex(value) : value instanceof Map ? pairs(value, ",") : value}`;
}

function parse(words) {
  const h = { extensions: new Map() };
  for (const [name, value] of words.map((word) => word.split("="))) {
    const items = value.split(",").filter(Boolean);
    if (/^x\d/.test(name)) h.extensions.set(BigInt(name.slice(1)), bytes(value));
    else if (TEXTS.includes(name)) h[name] = toText(bytes(value));
    else if (LISTS.includes(name)) h[name] = items.map(BigInt);
    else if (name === "producer") h[name] = bytes(value);
    else if (value.includes(":")) h[name] = new Map(items.map((item) => item.split(":").map(BigInt)));
    else h[name] = BigInt(value);
  }
  return h;
}

const hello = (hex) => wire.parseHeader(...wire.readFrame(new Reader(bytes(hex))));

const operations = {
  "decode-weida_frame"(hex) {
    const [kind, header] = wire.readFrame(new Reader(bytes(hex)));
    const name = Object.keys(wire.Kind).find((name) => wire.Kind[name] === kind);
    return [name, ...(name === "batch" ? [] : Object.entries(wire.parseHeader(kind, header)).map(show))].join(" ");
  },
  "encode-weida_frame": (kind, ...words) => toHex(wire.encodeFrame(wire.Kind[kind], parse(words))),
  "decode-weida_record"(hex) {
    const r = new Reader(bytes(hex));
    return `${wire.checkLevel(r.varint())} ${r.varint()}`;
  },
  "encode-weida_record": (...numbers) => toHex(concat(numbers.map(BigInt).map(varint))),
  "decode-weida_varint": (hex) => new Reader(bytes(hex)).varint(),
  "encode-weida_varint": (number) => toHex(concat([varint(BigInt(number))])),
  "decode-weida_batch": (hex) =>
    wire.readBatch(bytes(hex)).map(([header, payload]) => {
      wire.parseHeader(wire.Kind.data, header);
      return `${toHex(header)}/${toHex(payload)}`;
    }).join(" "),
  weida_match: (filter, topic) => (wire.matches(toText(bytes(filter)), toText(bytes(topic))) ? "yes" : "no"),
  weida_negotiate(ours, theirs) {
    const agreed = wire.negotiate(hello(ours), hello(theirs));
    return `${agreed.version} ${agreed.maxHeaderBytes} ${pairs(agreed.guarantees, " ") || "core"}`;
  },
};

// The package sends no batches, so it skips encoding them.
for await (const line of createInterface({ input: process.stdin })) {
  const [operation, ...words] = line.split(" ");
  try {
    console.log(operations[operation] ? `ok ${operations[operation](...words)}` : "skip");
  } catch (error) {
    if (!(error instanceof Invalid)) throw error;
    console.log(`err ${error.verdict}`);
  }
}
