/** The calls of a producer's push. See docs/guides/clients.md, "Pushing from a request handler". */

import type { Durability } from "./codec.js";
import { NotSentError, RefusedError, UnknownOutcomeError, textOf, type Outcome, type WeirError } from "./errors.js";

/** The longest pause between attempts to connect while a push waits. */
export const RECONNECT_MS = 100;
/** setTimeout fires at once for a longer delay. */
const MAX_TIMEOUT_MS = 2 ** 31 - 1;
const SWEEP_MS = 50;
const NO_FRAME = Buffer.alloc(0);

/** Options for one call of a producer's push. */
export interface PushOptions {
  /** Bounds the whole call, in milliseconds; default the producer's timeoutMs. */
  timeoutMs?: number | undefined;
  /** Ends the call as the timeout does. The signal's reason becomes the cause of the error. */
  signal?: AbortSignal | undefined;
  /** Default DURABLE. */
  durability?: Durability | undefined;
}

/** One call. Once it has ended, it drops its frame, because the next sweep may still refer to it. */
export class Push {
  readonly began = performance.now();
  /** Undoes what waits for the timeout or the signal. */
  cleanUp: (() => void) | undefined;
  ended = false;

  constructor(
    public frame: Buffer,
    readonly timeoutMs: number,
    private readonly resolve: () => void,
    private readonly reject: (error: WeirError) => void,
  ) {}

  /** Ends the call with the outcome of its record, which has entered the pipeline. */
  report({ error }: Outcome): void {
    const final = error === undefined || error instanceof RefusedError;
    this.end(final ? error : mayBeStored(textOf(error), error));
  }

  /** Only the first call has an effect. */
  end(error: WeirError | undefined): void {
    this.ended = true;
    this.frame = NO_FRAME;
    this.cleanUp?.();
    if (error === undefined) this.resolve();
    else this.reject(error);
  }
}

/**
 * The pushes whose records have not entered the pipeline, oldest first. A record enters it only when a
 * connection is about to write it. Until then it has no number, so its caller can withdraw it, and then
 * knows that it is not stored.
 */
export class Pushes {
  /** Called when a timeout or a signal has ended a push. */
  gaveUp: () => void = () => {};
  #queue: Push[] = [];
  // A timer costs a large part of a push, and most pushes end within milliseconds. So a push gets its own timer
  // only if it has not ended by the next sweep.
  #unswept: Push[] = [];

  /** explain adds to a text what holds up the records. */
  constructor(private readonly explain: (text: string) => string) {}

  get length(): number {
    return this.#queue.length;
  }

  get first(): Push | undefined {
    return this.#queue[0];
  }

  /** Removes the oldest pushes for as long as accept takes them. */
  take(accept: (push: Push) => boolean): void {
    const kept = this.#queue.findIndex((push) => !accept(push));
    this.#queue = kept < 0 ? [] : this.#queue.slice(kept);
  }

  /** Queues a record, and resolves at its ack. */
  add(frame: Buffer, timeoutMs: number, signal: AbortSignal | undefined): Promise<void> {
    return new Promise((resolve, reject) => {
      const push = new Push(frame, timeoutMs, resolve, reject);
      this.#queue.push(push);
      if (signal !== undefined || timeoutMs < SWEEP_MS) {
        this.#watch(push, signal);
        return;
      }
      if (this.#unswept.length === 0) setTimeout(() => this.#sweep(), SWEEP_MS);
      this.#unswept.push(push);
    });
  }

  #sweep(): void {
    for (const push of this.#unswept) if (!push.ended) this.#watch(push, undefined);
    this.#unswept = [];
  }

  /** Arranges that the timeout or the signal ends a push. */
  #watch(push: Push, signal: AbortSignal | undefined): void {
    const leftMs = Math.ceil(push.began + push.timeoutMs - performance.now());
    const expire = () => this.#giveUp(push, `within ${push.timeoutMs} ms`, undefined);
    const timer = setTimeout(expire, Math.max(0, Math.min(leftMs, MAX_TIMEOUT_MS)));
    const abort = () => this.#giveUp(push, "before the call was aborted", signal?.reason);
    push.cleanUp = () => {
      clearTimeout(timer);
      signal?.removeEventListener("abort", abort);
    };
    if (signal?.aborted) abort();
    else signal?.addEventListener("abort", abort);
  }

  #giveUp(push: Push, when: string, cause: unknown): void {
    const at = this.#queue.indexOf(push);
    if (at < 0) {
      push.end(mayBeStored(this.explain(`no ack ${when}`), cause));
    } else {
      this.#queue.splice(at, 1);
      push.end(new NotSentError(this.explain(`the record was not sent ${when}`), { cause }));
    }
    this.gaveUp();
  }

  /** Ends all queued pushes, each with its own error. */
  reject(kind: new (text: string) => WeirError, why: string): void {
    for (const push of this.#queue.splice(0)) push.end(new kind(`the record was not sent: ${why}`));
  }
}

function mayBeStored(why: string, cause: unknown): UnknownOutcomeError {
  return new UnknownOutcomeError(`the record may still be stored: ${why}`, { cause });
}
