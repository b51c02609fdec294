import { Reason, WIRE_VERSION, hexByte, reasonName } from "./codec.js";

/**
 * Whether a record is stored.
 *
 * - "acked": it is stored with the requested durability.
 * - "refused": it is not stored, and resending will not help.
 * - "unknown": it may or may not be stored. Sending it again can store it twice.
 */
export type State = "acked" | "refused" | "unknown";

/** The result of sending one record with a producer. error is set unless it was acked. */
export interface Outcome {
  readonly state: State;
  readonly error?: WeirError;
}

/** The base class of this package's errors, except the TypeError for invalid arguments. */
export class WeirError extends Error {
  /** The state of the records in the failed call. */
  readonly state: Exclude<State, "acked"> = "unknown";

  /** False if the record is certainly not stored, and never will be unless it is pushed again. */
  get mayBeStored(): boolean {
    return ![RefusedError, ConnectError, NotSentError, ClosedError].some((kind) => this instanceof kind);
  }

  constructor(text: string, options?: { cause?: unknown }) {
    super("weir: " + text, options);
    this.name = new.target.name;
  }
}

/**
 * The record or batch was permanently refused and is not stored. Do not resend it unchanged.
 * Client-side validation uses the same reasons as the daemon.
 */
export class RefusedError extends WeirError {
  override readonly state = "refused";
  /** The reason's name in the protocol, like PayloadTooLarge. */
  readonly reasonName: string;

  constructor(
    /** The wire value, comparable with Reason. */
    readonly reason: number,
    text = "",
  ) {
    const name = reasonName(reason);
    super(`refused, ${name} (${hexByte(reason)})${text && ": " + text}`);
    this.reasonName = name;
  }
}

/** The daemon speaks a different protocol version. */
export class VersionMismatchError extends RefusedError {
  readonly clientVersion = WIRE_VERSION;

  constructor(readonly daemonVersion: number) {
    super(Reason.VersionMismatch, versions(daemonVersion));
  }
}

/** Describes a version mismatch, naming both versions. */
export function versions(daemonVersion: number): string {
  return `the daemon is on wire protocol v${daemonVersion}, this client on v${WIRE_VERSION}: upgrade the older one`;
}

/**
 * A temporary failure: retry after a delay. After an InternalError from the daemon, the record may
 * still have been stored, and the connection stays open.
 */
export class TransientError extends WeirError {}

/** Connecting failed. Nothing was sent. */
export class ConnectError extends TransientError {}

/** A producer's push ended before its record was sent. Pushing it again cannot store it twice. */
export class NotSentError extends TransientError {}

/**
 * The request was at least partly sent, but got no valid reply. The connection was dropped; the
 * next call reconnects.
 */
export class UnknownOutcomeError extends WeirError {}

/** The reply timed out. */
export class TimedOutError extends UnknownOutcomeError {
  constructor(text = "timed out waiting for a reply") {
    super(text);
  }
}

/** The reply was malformed or unexpected. */
export class ProtocolError extends UnknownOutcomeError {
  constructor(
    /** The decoder's verdict, named as in the conformance vectors. */
    readonly verdict: string,
    text = "",
  ) {
    super(`bad reply, ${verdict}${text && ": " + text}`);
  }
}

/** The daemon sent a Nack with an unrecognized reason, so the outcome is unknown. */
export class UnknownReasonError extends UnknownOutcomeError {
  /** The byte in hex, like 0x0A. */
  readonly reasonName: string;

  constructor(
    /** The raw reason byte. */
    readonly reason: number,
  ) {
    super(`refused for an unknown reason, ${hexByte(reason)}`);
    this.reasonName = hexByte(reason);
  }
}

/** Another producer has resumed under this one's name, so this one has stopped. */
export class FencedError extends UnknownOutcomeError {}

/** The FencedError of a send, whose record the producer has not accepted. */
export class FencedSendError extends FencedError {
  override readonly name = "FencedError";

  constructor(fenced: FencedError) {
    super(textOf(fenced));
  }

  override get mayBeStored(): boolean {
    return false;
  }
}

/** The client or producer is closed; the record was not sent. */
export class ClosedError extends WeirError {}

/**
 * Records without a callback were not acked. state and cause are those of the first. If the cause is a
 * TimedOutError of flush, the records are still pending, and may have callbacks.
 */
export class NotAckedError extends WeirError {
  override readonly state: Exclude<State, "acked">;

  constructor(
    readonly count: number,
    path: string,
    first: WeirError,
  ) {
    super(`${count} records were not acked by ${path}; the first: ${textOf(first)}`, { cause: first });
    this.state = first.state;
  }
}

/** Returns an error's message without the package's prefix. */
export function textOf(error: Error): string {
  return error.message.replace(/^weir: /, "");
}
