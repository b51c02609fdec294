/** Numbered pushes, without I/O. See docs/spec/wire.md, "Numbered pushes". */

import { randomBytes } from "node:crypto";
import { writeSync } from "node:fs";
import { Durability, MessageType, Reason, encodePushNumbered } from "./codec.js";
import { FencedError, ProtocolError, RefusedError, type WeirError } from "./errors.js";
import { bytesOf, type Payload, type Request } from "./exchange.js";

const OLDEST = 1;
const RESENT = 2;
const CLAIM = 4;
const POSITION = 16;
const NO_POSITION = Buffer.alloc(0);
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

/** How far a named producer has come. */
export interface Standing {
  /** The number of its last stored record, or 0. */
  readonly last: number;
  /** The latest position that was stored with a record, or empty. */
  readonly position: Buffer;
  /** How many records before the last are not stored. */
  readonly refused: number;
  /** The number of the latest of those, or 0. */
  readonly lastRefused: number;
}

function decodeLast(reply: Uint8Array): number {
  const last = Number(decodeProgress(reply).number);
  if (last < 2 ** 52) return last;
  throw new RefusedError(Reason.BadBatchFraming, "the name's numbers are too large for JavaScript");
}

function decodeStanding(reply: Uint8Array): Standing {
  const bytes = Buffer.from(reply);
  if (bytes.length < 26) throw new ProtocolError("Truncated");
  return {
    last: decodeLast(bytes.subarray(0, 10)),
    refused: Number(bytes.readBigUInt64LE(10)),
    lastRefused: Number(bytes.readBigUInt64LE(18)),
    position: bytes.subarray(26),
  };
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
  #positioned = false;
  #understood = false; // a daemon has sent a Progress

  get named(): boolean {
    return this.#name.length > 0;
  }

  /** Whether this connection takes numbered pushes. */
  numbers(): boolean {
    return !this.old;
  }

  /** Builds the request that claims a name. Its result says where to continue. */
  question(text: string, atLeast: number, positioned: boolean): Request<Standing> {
    const name = Buffer.from(text);
    if (name.length === 0 || name.length > 255 || !Number.isInteger(atLeast) || atLeast < 0 || atLeast >= 2 ** 52) {
      throw new TypeError("weir: resume needs a name of 1 to 255 bytes, and atLeast from 0 to 2 ** 52 - 1");
    }
    const flags = CLAIM | (positioned ? POSITION : 0);
    const position = positioned ? NO_POSITION : undefined;
    return {
      frame: encodePushNumbered(Durability.Durable, { token: this.#token, name, flags, first: 0n, position }, []),
      sent: MessageType.PushNumbered,
      parse(reply) {
        if (positioned) return decodeStanding(reply);
        return { last: Math.max(decodeLast(reply), atLeast), position: NO_POSITION, refused: 0, lastRefused: 0 };
      },
    };
  }

  /** Continues under a name after record last. */
  resume(name: string, last: number, positioned: boolean): void {
    this.#name = Buffer.from(name);
    this.#positioned = positioned;
    this.settled = last;
  }

  /** Validates a record's position and returns a copy, unless it is empty. */
  positionOf(position: Payload): Buffer | undefined {
    if (position === "") return undefined;
    if (!this.#positioned) throw new TypeError("weir: a position needs a name; await resumePosition first");
    const bytes = bytesOf(position);
    if (!(bytes instanceof Uint8Array) || bytes.length > 255) {
      throw new TypeError("weir: a position must be a string or a Uint8Array of at most 255 bytes");
    }
    return bytes.length === 0 ? undefined : Buffer.from(bytes);
  }

  /** Encodes records that follow a number of others without an outcome. */
  frame(durability: number, ahead: number, records: readonly Uint8Array[], at: Uint8Array = NO_POSITION): Buffer {
    const first = this.settled + ahead + 1;
    const position = this.#positioned ? at : undefined;
    const flags = (ahead === 0 ? OLDEST : 0) | (first <= this.unanswered ? RESENT : 0) | (position ? POSITION : 0);
    const numbering = { token: this.#token, name: this.#name, flags, first: BigInt(first), position };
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
