/** Numbered pushes, without I/O. See docs/wire.md, "Numbered pushes". */

import { randomBytes } from "node:crypto";
import { writeSync } from "node:fs";
import { Durability, MessageType, Reason, encodePushNumbered } from "./codec.js";
import { FencedError, ProtocolError, RefusedError, type WeirError } from "./errors.js";
import type { Request } from "./exchange.js";

const OLDEST = 1;
const RESENT = 2;
const CLAIM = 4;
const MAYBE_TWICE = 1;
const FENCED = 2;

/** Writes to standard error at once. In a worker, process.stderr needs the main thread's event loop. */
export function complain(text: string): void {
  try {
    writeSync(2, `weir: ${text}\n`);
  } catch {
    // There is nowhere else to say it.
  }
}

/** Decodes the payload of a Progress. */
export function decodeProgress(reply: Uint8Array): { status: number; number: bigint } {
  const bytes = Buffer.from(reply.buffer, reply.byteOffset, reply.length);
  if (bytes.length !== 10) throw new ProtocolError("LengthMismatch");
  if (bytes[0] !== 1 || bytes[1]! > FENCED) throw new ProtocolError("UnsupportedVersion");
  return { status: bytes[1]!, number: bytes.readBigUInt64LE(2) };
}

/** Numbers the records of a producer or a log sender, whose outcomes arrive in order. */
export class Writer {
  /** The number of the latest record with an outcome. */
  settled = 0;
  /** Records up to this number were sent without a reply. */
  unanswered = 0;
  /** The daemon lacks numbered pushes. It holds for one connection. */
  old = false;
  readonly #token = randomBytes(16);
  readonly #told = new Set<string>();
  #name = Buffer.alloc(0);
  #understood = false; // a daemon has sent a Progress

  get named(): boolean {
    return this.#name.length > 0;
  }

  /** Whether this connection takes numbered pushes. */
  numbers(): boolean {
    return !this.old;
  }

  /** Builds the request that claims a name. Its result is the number to continue after. */
  question(text: string, atLeast: number): Request<number> {
    const name = Buffer.from(text);
    if (name.length === 0 || name.length > 255 || !Number.isInteger(atLeast) || atLeast < 0 || atLeast >= 2 ** 52) {
      throw new TypeError("weir: resume needs a name of 1 to 255 bytes, and atLeast from 0 to 2 ** 52 - 1");
    }
    return {
      frame: encodePushNumbered(Durability.Durable, { token: this.#token, name, flags: CLAIM, first: 0n }, []),
      sent: MessageType.PushNumbered,
      parse(reply) {
        const last = Number(decodeProgress(reply).number);
        if (last < 2 ** 52) return Math.max(last, atLeast);
        throw new RefusedError(Reason.BadBatchFraming, "the name's numbers are too large for JavaScript");
      },
    };
  }

  /** Continues under a name after record last. */
  resume(name: string, last: number): void {
    this.#name = Buffer.from(name);
    this.settled = last;
  }

  /** Encodes records that follow a number of others without an outcome. */
  frame(durability: number, ahead: number, records: readonly Uint8Array[]): Buffer {
    const first = this.settled + ahead + 1;
    const flags = (ahead === 0 ? OLDEST : 0) | (first <= this.unanswered ? RESENT : 0);
    const numbering = { token: this.#token, name: this.#name, flags, first: BigInt(first) };
    return encodePushNumbered(durability, numbering, records);
  }

  /** Throws unless reply acks the oldest count records. */
  check(reply: Uint8Array, count: number): void {
    const { status, number } = decodeProgress(reply);
    if (number !== BigInt(this.settled + count)) {
      throw new ProtocolError("LengthMismatch", `it is for record ${number}, not ${this.settled + count}`);
    }
    if (status === FENCED) throw new FencedError("another producer has resumed under this name");
    this.#understood = true;
    if (status === MAYBE_TWICE) {
      this.#tell("the daemon could not tell whether it had some records already, so they may be stored twice");
    }
  }

  /** Whether the error of a numbered push means that the daemon lacks them. */
  fallsBack(error: WeirError): boolean {
    const unknown = error instanceof RefusedError && error.reason === Reason.UnknownMessage;
    const otherType = error instanceof ProtocolError && error.verdict === "UnexpectedReply";
    if (!unknown && (!otherType || this.#understood)) return false;
    this.#tell(
      "the daemon does not support numbered pushes, so records that are sent again may be stored twice; upgrade weir",
    );
    return true;
  }

  #tell(notice: string): void {
    if (!this.#told.has(notice)) complain(notice);
    this.#told.add(notice);
  }
}
