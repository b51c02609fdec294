/** Tracks a producer's queued and in-flight records, without I/O. */

import { MessageType } from "./codec.js";
import { ProtocolError, RefusedError, TransientError, UnknownReasonError, type Outcome,
  type WeirError } from "./errors.js";
import { ReplyBuffer } from "./exchange.js";

/** Receives a record's outcome. Anything it throws becomes an uncaught exception. */
export type Report = (outcome: Outcome) => void;

/** The maximum size of a coalesced write. A larger frame is sent alone. */
const CHUNK_BYTES = 64 * 1024;
const ACKED: Outcome = Object.freeze({ state: "acked" });

interface Entry {
  readonly frame: Buffer;
  readonly report: Report;
  /** Once in flight: the stream offset that completed writes must reach before an ack is valid. */
  minWritten: number;
}

/**
 * A FIFO of records, whose outcomes are reported in the same order. A record is queued until
 * nextChunk returns its frame, and in flight after that.
 */
export class Pipeline {
  readonly #maxRecords: number;
  readonly #maxBytes: number;
  readonly #waiting = new Fifo<Entry>();
  readonly #inFlight = new Fifo<Entry>();
  #dequeued = 0; // frame bytes dequeued on this connection
  #bytes = 0; // total size of the unsettled frames
  #replies = new ReplyBuffer();
  #progressed = false; // a record was acked or refused on this connection

  /** Holds up to maxRecords frames totaling maxBytes, or a single larger frame. */
  constructor(maxRecords: number, maxBytes: number) {
    this.#maxRecords = Math.max(1, maxRecords);
    this.#maxBytes = maxBytes;
  }

  /** The number of records without an outcome. */
  get length(): number {
    return this.#waiting.length + this.#inFlight.length;
  }

  /** The number of queued records. */
  get waiting(): number {
    return this.#waiting.length;
  }

  /** The number of records in flight. */
  get inFlight(): number {
    return this.#inFlight.length;
  }

  /** Whether a frame of that length may be added. */
  hasCapacity(frameBytes: number): boolean {
    return (
      this.length === 0 || (this.length < this.#maxRecords && this.#bytes + frameBytes <= this.#maxBytes)
    );
  }

  add(frame: Buffer, report: Report): void {
    this.#waiting.push({ frame, report, minWritten: 0 });
    this.#bytes += frame.length;
  }

  /**
   * Returns the next frames to write and marks them as in flight. At least one record must be
   * queued. Pass the result to a single write call: completion is tracked per chunk.
   */
  nextChunk(): Buffer {
    const frames: Buffer[] = [];
    let size = 0;
    let last: Entry | undefined;
    for (let next = this.#waiting.first; next !== undefined; next = this.#waiting.first) {
      if (size > 0 && size + next.frame.length > CHUNK_BYTES) break;
      this.#waiting.shift();
      frames.push(next.frame);
      size += next.frame.length;
      next.minWritten = this.#dequeued; // may be acked before the rest of the chunk is written
      this.#inFlight.push(next);
      last = next;
    }
    this.#dequeued += size;
    if (last !== undefined) last.minWritten = this.#dequeued;
    return frames.length === 1 ? frames[0]! : Buffer.concat(frames, size);
  }

  /**
   * Settles a record for each reply in chunk. unwritten is the size of the writes that have not
   * completed. Returns an error if the connection must be closed; lost then settles the records
   * still in flight.
   */
  received(chunk: Buffer, unwritten: number): WeirError | undefined {
    const wrote = this.#dequeued - unwritten;
    this.#replies.feed(chunk);
    for (let entry = this.#inFlight.first; entry !== undefined; entry = this.#inFlight.first) {
      try {
        if (this.#replies.next(MessageType.Push) === undefined) return undefined;
      } catch (caught) {
        const error = caught as WeirError;
        const refused = error instanceof RefusedError || error instanceof UnknownReasonError;
        if (refused || error instanceof TransientError) this.#settle({ state: error.state, error });
        if (error instanceof TransientError) continue;
        this.#progressed ||= refused;
        return error;
      }
      if (entry.minWritten > wrote) return new ProtocolError("UnexpectedReply", "the frame was not fully written");
      this.#progressed = true;
      this.#settle(ACKED);
    }
    return this.#replies.length > 0 ? new ProtocolError("UnexpectedReply", "no request is in flight") : undefined;
  }

  /**
   * Handles a closed connection: records in flight become unknown, and queued records stay queued.
   * Returns whether any record was acked or refused on the connection.
   */
  lost(error: WeirError): boolean {
    const progressed = this.#progressed;
    this.#dequeued = 0;
    this.#replies = new ReplyBuffer();
    this.#progressed = false;
    while (this.#inFlight.length > 0) this.#settle({ state: "unknown", error });
    return progressed;
  }

  /** Fails all queued records with error. */
  abandon(error: WeirError): void {
    while (this.#waiting.length > 0) this.#runCallback(this.#waiting.shift()!, { state: "unknown", error });
  }

  #settle(outcome: Outcome): void {
    this.#runCallback(this.#inFlight.shift()!, outcome);
  }

  #runCallback(entry: Entry, outcome: Outcome): void {
    this.#bytes -= entry.frame.length;
    try {
      entry.report(outcome);
    } catch (error) {
      // Surface the callback's error without affecting other records.
      queueMicrotask(() => {
        throw error;
      });
    }
  }
}

/** A queue whose shift takes constant time. */
export class Fifo<T> {
  #items: (T | undefined)[] = [];
  #head = 0;

  get length(): number {
    return this.#items.length - this.#head;
  }

  get first(): T | undefined {
    return this.#items[this.#head];
  }

  push(item: T): void {
    this.#items.push(item);
  }

  shift(): T | undefined {
    const item = this.#items[this.#head];
    this.#items[this.#head++] = undefined;
    if (this.#head * 2 >= this.#items.length) {
      this.#items = this.#items.slice(this.#head);
      this.#head = 0;
    }
    return item;
  }
}

/** Exponential reconnect backoff. Jitter shortens each delay by up to half. */
export class Backoff {
  #failures = 0;

  constructor(
    private readonly minMs: number,
    private readonly maxMs: number,
    private readonly jitter: () => number,
  ) {}

  /** Returns the delay before reconnecting, which is 0 if the last connection made progress. */
  after(progressed: boolean): number {
    if (progressed) {
      this.#failures = 0;
      return 0;
    }
    const pause = Math.min(this.maxMs, this.minMs * 2 ** this.#failures++);
    return pause * (1 - this.jitter() / 2);
  }
}
