// Variable-length integers (RFC 9000) and the part of CBOR that headers use.
import { check, Invalid } from "./errors.js";

const encoder = new TextEncoder();
const strict = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
const lenient = new TextDecoder("utf-8", { ignoreBOM: true });

export const utf8 = (text: string): Uint8Array => encoder.encode(text);
export const toText = (bytes: Uint8Array): string => lenient.decode(bytes);
export const toHex = (bytes: Uint8Array): string => Array.from(bytes, (b) => b.toString(16).padStart(2, "0")).join("");
export const fromHex = (hex: string): Uint8Array => Uint8Array.from(hex.match(/../g) ?? [], (b) => parseInt(b, 16));

export function concat(parts: readonly ArrayLike<number>[]): Uint8Array<ArrayBuffer> {
  const all = new Uint8Array(parts.reduce((n, part) => n + part.length, 0));
  let at = 0;
  for (const part of parts) {
    all.set(part, at);
    at += part.length;
  }
  return all;
}

function bigEndian(value: bigint, size: number): number[] {
  return Array.from({ length: size }, (_, i) => Number((value >> BigInt(8 * (size - 1 - i))) & 255n));
}

export function varint(value: number | bigint): number[] {
  check(value >= 0 && value < 1n << 62n, "Range");
  if (value < 64) return [Number(value)];
  const log = value < 2 ** 14 ? 1 : value < 2 ** 30 ? 2 : 3;
  return bigEndian(BigInt(value) | (BigInt(log) << BigInt((8 << log) - 2)), 1 << log);
}

export const Major = { uint: 0, bytes: 2, text: 3, list: 4, map: 5, tag: 6, simple: 7 } as const;

export function head(major: number, value: number | bigint): number[] {
  if (value < 24) return [(major << 5) | Number(value)];
  const log = value < 2 ** 8 ? 0 : value < 2 ** 16 ? 1 : value < 2 ** 32 ? 2 : 3;
  return [(major << 5) | (24 + log), ...bigEndian(BigInt(value), 1 << log)];
}

const MAX_SKIP_DEPTH = 8;

/** Reads from the front of some bytes. At their end it fails with the verdict `short`. */
export class Reader {
  at = 0;
  readonly #bytes: Uint8Array;
  readonly #short: string;

  constructor(bytes: Uint8Array, short = "Incomplete") {
    this.#bytes = bytes;
    this.#short = short;
  }

  get left(): number {
    return this.#bytes.length - this.at;
  }

  peek(): number {
    const byte = this.#bytes[this.at];
    check(byte !== undefined, this.#short);
    return byte;
  }

  byte(): number {
    const byte = this.peek();
    this.at++;
    return byte;
  }

  take(count: number | bigint): Uint8Array {
    check(count <= this.left, this.#short);
    return this.#bytes.subarray(this.at, (this.at += Number(count)));
  }

  #extend(value: bigint, count: number): bigint {
    for (let i = 0; i < count; i++) value = (value << 8n) | BigInt(this.byte());
    return value;
  }

  varint(): bigint {
    const first = this.byte();
    return this.#extend(BigInt(first & 63), (1 << (first >> 6)) - 1);
  }

  /** Reads the major type and the argument of a CBOR item. */
  head(): [number, bigint] {
    const first = this.byte();
    const [major, info] = [first >> 5, first & 31];
    check(info !== 31, "Indefinite");
    check(major !== Major.tag && (major !== Major.simple || [20, 21, 22, 23, 26, 27].includes(info)), "Forbidden");
    check(info < 28, "Malformed");
    return [major, info < 24 ? BigInt(info) : this.#extend(0n, 1 << (info - 24))];
  }

  typed(major: number, verdict = "ValueType"): bigint {
    const [got, value] = this.head();
    check(got === major, verdict);
    return value;
  }

  text(length: bigint): string {
    const bytes = this.take(length);
    try {
      return strict.decode(bytes);
    } catch {
      throw new Invalid("NotUTF8");
    }
  }

  skip(depth = 0): void {
    const [major, n] = this.head();
    if (major === Major.bytes) this.take(n);
    if (major === Major.text) this.text(n);
    if (major !== Major.list && major !== Major.map) return;
    check(n <= this.left, "Malformed");
    check(depth < MAX_SKIP_DEPTH, "TooDeep");
    for (let i = Number(n) * (major === Major.map ? 2 : 1); i > 0; i--) this.skip(depth + 1);
  }

  /** Yields the keys of a map. The caller reads each value. */
  *keys(notAMap: string): Generator<bigint> {
    for (let left = this.typed(Major.map, notAMap), last = -1n; left > 0; left--) {
      const key = this.typed(Major.uint, "KeyType");
      check(key > last, "KeyOrder");
      yield (last = key);
    }
  }
}
