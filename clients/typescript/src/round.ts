/**
 * Lets concurrent tracked pushes share a sync, without I/O.
 *
 * The protocol has no batch of tracked pushes. But the daemon stores the frames that arrive together with one sync,
 * and answers them in order. So a client writes the frames of all waiting calls as one round.
 */

import type { Coordinate } from "./codec.js";
import { RefusedError, TransientError } from "./errors.js";
import type { Request } from "./exchange.js";

const MAX_CALLS = 128;
/** A larger frame is sent alone. */
const MAX_BYTES = 1024 * 1024;

interface Call {
  readonly request: Request<Coordinate>;
  readonly resolve: (at: Coordinate | undefined) => void;
  readonly reject: (error: unknown) => void;
}

/** The calls whose frames are written together. */
export class Round {
  readonly #abandoned = new AbortController();
  #calls: Call[] = []; // without a result, in order
  #callers = 0; // calls that still wait
  #bytes = 0;
  #open = true;
  #sent = false;

  /** Aborts once no call waits for the round. */
  get signal(): AbortSignal {
    return this.#abandoned.signal;
  }

  /** The request that the next reply belongs to. */
  get awaited(): Request<Coordinate> | undefined {
    return this.#calls[0]?.request;
  }

  /** Whether the round is neither full nor under way. */
  takes(request: Request<Coordinate>): boolean {
    return this.#open && this.#calls.length < MAX_CALLS && this.#bytes + request.frame.length <= MAX_BYTES;
  }

  /** Adds a call. It resolves without a coordinate if it needs another round, because the daemon has not read it. */
  join(request: Request<Coordinate>, signal: AbortSignal | undefined): Promise<Coordinate | undefined> {
    this.#callers++;
    this.#bytes += request.frame.length;
    const { promise: result, resolve, reject } = Promise.withResolvers<Coordinate | undefined>();
    const call: Call = { request, resolve, reject };
    this.#calls.push(call);
    const leave = () => {
      call.reject(signal?.reason);
      if (!this.#sent) this.#calls = this.#calls.filter((other) => other !== call);
    };
    signal?.addEventListener("abort", leave);
    return result.finally(() => {
      signal?.removeEventListener("abort", leave);
      if (--this.#callers === 0 && (!this.#sent || this.#calls.length > 0)) {
        this.#open = false;
        this.#abandoned.abort();
      }
    });
  }

  /** Returns the frames to write. */
  depart(): Buffer[] {
    this.#open = false;
    this.#sent = true;
    return this.#calls.map((call) => call.request.frame);
  }

  /** Gives the oldest call its coordinate. */
  resolve(at: Coordinate): void {
    this.#calls.shift()!.resolve(at);
  }

  /** Gives the oldest call its error, and throws that if it ends the connection. */
  reject(error: unknown): void {
    this.#calls.shift()!.reject(error);
    if (error instanceof RefusedError) for (const call of this.#calls.splice(0)) call.resolve(undefined);
    if (!(error instanceof TransientError)) throw error;
  }

  /** Ends the round with an error. If nothing was sent, the later calls still have time for another round. */
  fail(error: unknown): void {
    this.#open = false;
    for (const [i, call] of this.#calls.splice(0).entries()) {
      if (this.#sent || i === 0) call.reject(error);
      else call.resolve(undefined);
    }
  }
}
