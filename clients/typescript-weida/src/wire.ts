// The frames of weida wire version 0 (docs/weida/protocol.md). Fields have the protocol's names.
import { concat, head, Major, Reader, utf8, varint } from "./bytes.js";
import { check } from "./errors.js";
import { CORE, type Guarantees, meets, readGuarantees, weaker } from "./guarantees.js";

export const Kind = { hello: 0, data: 1, error: 2, subscribe: 3, unsubscribe: 4, credit: 5, cursor: 6, batch: 64 };
export const MAX_HEADER_BYTES = 16384;
const MAGIC = 0x57;
const FIRST_EXTENSION = 64;
const MAX_EXTENSIONS = 16;
/** The extension of an ERROR frame that says why a refusal is permanent. */
const REASON = 64n;

export interface Header {
  versions?: bigint[];
  max_header_bytes?: bigint;
  max_transfers?: bigint;
  capabilities?: bigint[];
  required_capabilities?: bigint[];
  offered?: Guarantees;
  required?: Guarantees;
  endpoint?: string;
  content_len?: bigint;
  content_type?: string | undefined;
  traceparent?: string;
  tracestate?: string;
  topic?: string | undefined;
  sequence?: bigint;
  producer?: Uint8Array;
  achieved?: bigint;
  report_id?: bigint;
  report?: bigint[];
  report_mode?: bigint;
  delivery_attempt?: bigint;
  extensions?: Map<bigint, Uint8Array>;
  code?: bigint;
  message?: string;
  reason?: bigint;
  filter?: string;
  limit?: bigint;
}

type Value = bigint | string | Uint8Array | bigint[] | Guarantees;
/** Reads a field. It returns undefined for a default that encoders omit. */
type Read = (r: Reader) => Value | undefined;

const uint = (highest = Infinity, lowest = 0): Read => (r) => {
  const value = r.typed(Major.uint);
  check(value <= highest, "Value");
  return value < lowest ? undefined : value;
};

const text = (maxBytes: number): Read => (r) => {
  const length = r.typed(Major.text);
  check(length <= maxBytes, "TooLong");
  return r.text(length);
};

const list = (maxItems: number): Read => (r) => {
  const length = r.typed(Major.list);
  check(length <= maxItems, "TooMany");
  return Array.from({ length: Number(length) }, () => r.typed(Major.uint));
};

const fingerprint: Read = (r) => {
  check(r.typed(Major.bytes) === 32n, "TooLong");
  return r.take(32);
};

const guarantees: Read = (r) => {
  const g = readGuarantees(r);
  return g.size > 0 ? g : undefined;
};

/** The fields of a header, by key. The first `required` of them must be present. */
interface Layout {
  fields: [keyof Header, Read][];
  required: number;
}

const subscription: Layout = { fields: [["endpoint", text(512)], ["filter", text(256)]], required: 2 };

/** By frame kind. */
const LAYOUTS: Layout[] = [
  {
    fields: [
      ["versions", list(64)], ["max_header_bytes", uint()], ["max_transfers", uint()], ["capabilities", list(64)],
      ["required_capabilities", list(64)], ["offered", guarantees], ["required", guarantees],
    ],
    required: 5,
  },
  {
    fields: [
      ["endpoint", text(512)], ["content_len", uint()], ["content_type", text(256)], ["traceparent", text(128)],
      ["tracestate", text(512)], ["topic", text(256)], ["sequence", uint()], ["producer", fingerprint],
      ["achieved", uint(5)], ["report_id", uint()], ["report", list(16)], ["report_mode", uint(1, 1)],
      ["delivery_attempt", uint(Infinity, 2)],
    ],
    required: 0,
  },
  { fields: [["code", uint()], ["message", text(1024)]], required: 1 },
  subscription,
  subscription,
  { fields: [...subscription.fields, ["limit", uint()]], required: 3 },
  { fields: [["report_id", uint()]], required: 1 },
];

function layoutOf(kind: number): Layout {
  const layout = LAYOUTS[kind];
  check(layout !== undefined, "UnknownKind");
  return layout;
}

export function checkLevel(level: bigint): bigint {
  check(level <= 5 || level >= 16, "Value");
  return level;
}

export function checkFilter(filter: string): void {
  const valid = (segment: string, i: number, all: string[]): boolean =>
    segment === "*" || (segment === "#" ? i === all.length - 1 : !/[*#]/.test(segment));
  check(filter.split(".").every(valid), "Filter");
}

/** Reports whether a valid filter selects a topic, as the server decides it. */
export function matches(filter: string, topic: string): boolean {
  const [wanted, got] = [filter.split("."), topic.split(".")];
  const rest = wanted.at(-1) === "#" && wanted.pop() !== undefined;
  const fits = rest ? got.length >= wanted.length : got.length === wanted.length;
  return filter === "" || (fits && wanted.every((segment, i) => segment === "*" || segment === got[i]));
}

export function parseHeader(kind: number, bytes: Uint8Array): Header {
  const { fields, required } = layoutOf(kind);
  const r = new Reader(bytes, "Malformed");
  const h: Header = {};
  for (const key of r.keys("NotAMap")) {
    const field = fields[Number(key)];
    if (field) {
      const value = field[1](r);
      if (value !== undefined) Object.assign(h, { [field[0]]: value });
    } else if (kind === Kind.error && key === REASON && r.peek() >> 5 === Major.uint) {
      const reason = r.typed(Major.uint);
      if (reason > 0n) h.reason = reason;
    } else if (
      kind === Kind.data && key >= FIRST_EXTENSION && r.peek() >> 5 === Major.bytes &&
      (h.extensions?.size ?? 0) < MAX_EXTENSIONS
    ) {
      (h.extensions ??= new Map()).set(key, r.take(r.typed(Major.bytes)));
    } else {
      r.skip();
    }
  }
  check(r.left === 0, "Trailing");
  check(fields.slice(0, required).every(([name]) => name in h), "MissingKey");
  h.report?.reduce((last, level) => (check(checkLevel(level) > last, "ListOrder"), level), -1n);
  if (kind === Kind.data) check("report" in h === "report_id" in h, "MissingKey");
  if (!h.report) delete h.report_mode;
  if (h.filter !== undefined) checkFilter(h.filter);
  check(meets(h.offered ?? CORE, h.required ?? CORE), "Guarantees");
  return h;
}

function cbor(value: Value | ReadonlyMap<number | bigint, Value>): ArrayLike<number>[] {
  if (typeof value === "bigint") return [head(Major.uint, value)];
  if (typeof value === "string" || value instanceof Uint8Array) {
    const bytes = typeof value === "string" ? utf8(value) : value;
    return [head(bytes === value ? Major.bytes : Major.text, bytes.length), bytes];
  }
  if (Array.isArray(value)) return [head(Major.list, value.length), ...value.flatMap(cbor)];
  return [head(Major.map, value.size), ...[...value].flatMap(([key, item]) => [head(Major.uint, key), ...cbor(item)])];
}

/** Encodes a frame and what follows it. It refuses a header that a receiver would. */
export function encodeFrame(kind: number, h: Header, rest: ArrayLike<number> = [], max = MAX_HEADER_BYTES): Uint8Array {
  const pairs = new Map<number | bigint, Value>();
  layoutOf(kind).fields.forEach(([name], key) => h[name] !== undefined && pairs.set(key, h[name] as Value));
  h.extensions?.forEach((value, key) => pairs.set(key, value));
  if (h.reason !== undefined) pairs.set(REASON, h.reason);
  const header = concat(cbor(pairs));
  parseHeader(kind, header);
  check(header.length <= max, "HeaderTooLarge");
  return concat([[MAGIC, kind], varint(header.length), header, rest]);
}

/** Reads a preamble, and returns the frame's kind and its header's bytes. */
export function readFrame(r: Reader): [number, Uint8Array] {
  check(r.byte() === MAGIC, "BadMagic");
  const kind = r.byte();
  if (kind !== Kind.batch) layoutOf(kind);
  const length = r.varint();
  check(length <= MAX_HEADER_BYTES, "HeaderTooLarge");
  return [kind, r.take(length)];
}

/** Returns the header and the payload of each message in a BATCH. */
export function readBatch(content: Uint8Array): [Uint8Array, Uint8Array][] {
  const messages: [Uint8Array, Uint8Array][] = [];
  for (const all = new Reader(content); all.left > 0; ) {
    const r = new Reader(all.take(all.varint()));
    const [kind, header] = readFrame(r);
    check(kind === Kind.data, "UnknownKind");
    messages.push([header, r.take(r.left)]);
  }
  return messages;
}

export interface Agreed {
  version: bigint;
  maxHeaderBytes: bigint;
  guarantees: Guarantees;
}

export function negotiate(ours: Header, theirs: Header): Agreed {
  const version = ours.versions?.filter((v) => theirs.versions?.includes(v)).sort((a, b) => (a < b ? 1 : -1))[0];
  check(version !== undefined, "NoCommonVersion");
  check((theirs.required_capabilities ?? []).every((c) => ours.capabilities?.includes(c)), "CapabilityRequired");
  const agreed = weaker(ours.offered ?? CORE, theirs.offered ?? CORE);
  check(meets(agreed, ours.required ?? CORE) && meets(agreed, theirs.required ?? CORE), "NotReached");
  return { version, maxHeaderBytes: theirs.max_header_bytes ?? 0n, guarantees: agreed };
}
