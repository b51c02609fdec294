/** Builds requests and parses replies, without I/O. */

import * as codec from "./codec.js";
import { Durability, MessageType, Reason, type Coordinate, type RequestType } from "./codec.js";
import {
  ProtocolError,
  RefusedError,
  TransientError,
  UnknownReasonError,
  VersionMismatchError,
  versions,
  type WeirError,
} from "./errors.js";

/** A request frame and the parser for its reply. */
export interface Request<T> {
  readonly frame: Buffer;
  readonly sent: RequestType;
  readonly parse: (payload: Uint8Array) => T;
}

/** A record. A string is sent as UTF-8. */
export type Payload = Uint8Array | string;

export function bytesOf(payload: Payload): Uint8Array {
  return typeof payload === "string" ? Buffer.from(payload) : payload;
}

/** Checks a record. */
function check(payload: Uint8Array): void {
  if (!(payload instanceof Uint8Array)) throw new TypeError("weir: a record must be a string, Uint8Array or Buffer");
  if (payload.length === 0) throw new RefusedError(Reason.EmptyPayload, "the record is empty");
  if (payload.length > codec.MAX_PAYLOAD_BYTES) {
    throw tooLarge(`record has ${payload.length} bytes, limit is ${codec.MAX_PAYLOAD_BYTES}`);
  }
}

function checkTier(durability: Durability): void {
  if (!codec.isDurability(durability)) throw new TypeError("weir: invalid durability");
}

function tooLarge(text: string): RefusedError {
  return new RefusedError(Reason.PayloadTooLarge, text);
}

/** The frame of a push. The payload is copied. */
export function pushFrame(payload: Uint8Array, durability: Durability): Buffer {
  check(payload);
  checkTier(durability);
  return codec.encodeFrame(MessageType.Push, durability, payload);
}

/** Where a frame has its durability. */
export const DURABILITY_AT = 6;

/** Like pushFrame, but fills in only the durability and the payload: most go into a numbered push. */
export function draftFrame(payload: Uint8Array, durability: Durability): Buffer {
  check(payload);
  checkTier(durability);
  const frame = Buffer.allocUnsafe(codec.HEADER_BYTES + payload.length + codec.TRAILER_BYTES);
  frame[DURABILITY_AT] = durability;
  frame.set(payload, codec.HEADER_BYTES);
  return frame;
}

/** Builds a Push request. */
export function push(payload: Uint8Array, durability: Durability): Request<void> {
  return { frame: pushFrame(payload, durability), sent: MessageType.Push, parse: () => undefined };
}

/** Builds a HealthCheck request. */
export function health(): Request<void> {
  const frame = codec.encodeFrame(MessageType.HealthCheck, Durability.Durable, new Uint8Array());
  return { frame, sent: MessageType.HealthCheck, parse: () => undefined };
}

/** Builds a PushTracked request, whose parser verifies the id against the record. */
export function pushTracked(payload: Uint8Array, durability: Durability): Request<Coordinate> {
  check(payload);
  checkTier(durability);
  const frame = codec.encodeFrame(MessageType.PushTracked, durability, payload);
  const record = frame.subarray(codec.HEADER_BYTES, codec.HEADER_BYTES + payload.length);
  return {
    frame,
    sent: MessageType.PushTracked,
    parse(reply) {
      const at = decoded(() => codec.decodeCoordinate(reply));
      if (Buffer.compare(at.recordId, codec.recordId(at.segment, at.index, record)) !== 0) {
        throw new ProtocolError("UnexpectedReply", "the record id does not match the payload");
      }
      return at;
    },
  };
}

/** Builds a PushBatch request. */
export function pushBatch(payloads: readonly Uint8Array[], durability: Durability): Request<boolean[]> {
  const count = payloads.length;
  if (count === 0) throw new RefusedError(Reason.BadBatchFraming, "the batch has no records");
  if (count > codec.MAX_BATCH_RECORDS) {
    throw tooLarge(`batch has ${count} records, limit is ${codec.MAX_BATCH_RECORDS}`);
  }
  payloads.forEach(check);
  checkTier(durability);
  const bytes = codec.batchBytes(payloads);
  if (bytes > codec.MAX_PAYLOAD_BYTES) {
    throw tooLarge(`batch has ${bytes} bytes, limit is ${codec.MAX_PAYLOAD_BYTES}`);
  }
  return {
    frame: codec.encodePushBatch(durability, payloads),
    sent: MessageType.PushBatch,
    parse: (reply) => decoded(() => codec.decodeAckBatch(reply, count)),
  };
}

/** Runs a decoder and converts a DecodeError to a ProtocolError. */
function decoded<T>(decode: () => T): T {
  try {
    return decode();
  } catch (error) {
    if (!(error instanceof codec.DecodeError)) throw error;
    throw new ProtocolError(error.verdict, error.verdict === "VersionMismatch" ? versions(error.version) : "");
  }
}

const ACK = codec.encodeFrame(MessageType.Ack, Durability.Durable, new Uint8Array());

/** Whether a plain Ack, by far the most common reply, starts at the offset. */
function isAck(bytes: Buffer, at: number): boolean {
  if (bytes.length - at < ACK.length) return false;
  for (let i = 0; i < ACK.length; i++) if (bytes[at + i] !== ACK[i]) return false;
  return true;
}

/**
 * Buffers a connection's input and splits it into replies.
 *
 * It holds the latest chunk plus at most one partial frame. Declared lengths are checked against
 * the reply type's limit before more data is retained.
 */
export class ReplyBuffer {
  #bytes: Buffer = Buffer.alloc(0);
  #at = 0;

  /** The number of unconsumed bytes. */
  get length(): number {
    return this.#bytes.length - this.#at;
  }

  /** Appends received bytes. */
  feed(chunk: Buffer): void {
    this.#bytes = this.length === 0 ? chunk : Buffer.concat([this.#bytes.subarray(this.#at), chunk]);
    this.#at = 0;
  }

  /**
   * Returns the payload of the reply to a frame of type sent, or undefined if it is incomplete.
   * Throws a RefusedError, TransientError or UnknownReasonError for a Nack, and a ProtocolError for
   * an invalid reply. Any error except TransientError leaves the connection unusable.
   */
  next(sent: RequestType): Uint8Array | undefined {
    if (sent === MessageType.Push && isAck(this.#bytes, this.#at)) {
      this.#at += ACK.length;
      return this.#bytes.subarray(0, 0);
    }
    return decoded(() => this.#next(sent));
  }

  #next(sent: RequestType): Uint8Array | undefined {
    if (this.length < codec.HEADER_BYTES) return undefined;
    const body = this.#at + codec.HEADER_BYTES;
    const header = codec.decodeReplyHeader(this.#bytes.subarray(this.#at, body), sent);
    const end = body + header.payloadBytes + codec.TRAILER_BYTES;
    if (end > this.#bytes.length) return undefined;
    const payload = codec.decodePayload(this.#bytes.subarray(body, end));
    this.#at = end;
    if (header.type === MessageType.Nack) throw nackError(payload);
    return payload;
  }
}

function nackError(payload: Uint8Array): WeirError {
  const { reason, version } = codec.decodeNack(payload);
  if (reason === Reason.InternalError) {
    return new TransientError("the daemon is temporarily unable to store the record, InternalError (0x06)");
  }
  if (reason === Reason.VersionMismatch) return new VersionMismatchError(version);
  return codec.isReason(reason) ? new RefusedError(reason) : new UnknownReasonError(reason);
}
