/** The calls of a producer's push. See docs/guides/clients.md, "Pushing from a request handler". */

import type { Durability } from "./codec.js";
import { NotSentError, RefusedError, UnknownOutcomeError, textOf, type Outcome, type WeirError } from "./errors.js";

/** The longest pause between attempts to connect while a push waits. */
export const RECONNECT_MS = 100;
/** setTimeout fires at once for a longer delay. */
const MAX_TIMEOUT_MS = 2 ** 31 - 1;

/** Options for one call of a producer's push. */
export interface PushOptions {
  /** Bounds the whole call, in milliseconds; default the producer's timeoutMs. */
  timeoutMs?: number | undefined;
  /** Ends the call as the timeout does. The signal's reason becomes the cause of the error. */
  signal?: AbortSignal | undefined;
  /** Default DURABLE. */
  durability?: Durability | undefined;
}

/** A call whose record has not entered the pipeline. */
export interface Push {
  readonly frame: Buffer;
  /** Ends the call with the outcome of its record. */
  readonly report: (outcome: Outcome) => void;
  readonly fail: (error: WeirError) => void;
}

/**
 * The pushes whose records have not entered the pipeline, oldest first. A record enters it only when a
 * connection is about to write it. Until then it has no number, so its caller can withdraw it, and then
 * knows that it is not stored.
 */
export class Pushes {
  readonly #queue = new Set<Push>();

  /** explain adds to a text what holds up the records. */
  constructor(private readonly explain: (text: string) => string) {}

  get length(): number {
    return this.#queue.size;
  }

  get first(): Push | undefined {
    return this.#queue.values().next().value;
  }

  remove(push: Push): void {
    this.#queue.delete(push);
  }

  /** Queues a record, and resolves at its ack. gaveUp is called if the timeout or the signal ends the call. */
  add(frame: Buffer, timeoutMs: number, signal: AbortSignal | undefined, gaveUp: () => void): Promise<void> {
    return new Promise((resolve, reject) => {
      const end = (error?: WeirError) => {
        clearTimeout(timer);
        signal?.removeEventListener("abort", abort);
        if (error === undefined) resolve();
        else reject(error);
      };
      const giveUp = (when: string, cause?: unknown) => {
        const withdrawn = this.#queue.delete(push);
        if (withdrawn) end(new NotSentError(this.explain(`the record was not sent ${when}`), { cause }));
        else end(mayBeStored(this.explain(`no ack ${when}`), cause));
        gaveUp();
      };
      const abort = () => giveUp("before the call was aborted", signal?.reason);
      const report = ({ error }: Outcome) => {
        const final = error === undefined || error instanceof RefusedError;
        end(final ? error : mayBeStored(textOf(error), error));
      };
      const push: Push = { frame, report, fail: end };
      const timer = setTimeout(() => giveUp(`within ${timeoutMs} ms`), Math.min(timeoutMs, MAX_TIMEOUT_MS));
      this.#queue.add(push);
      if (signal?.aborted) abort();
      else signal?.addEventListener("abort", abort);
    });
  }

  /** Ends all queued pushes, each with its own error. */
  reject(kind: new (text: string) => WeirError, why: string): void {
    for (const push of this.#queue) push.fail(new kind(`the record was not sent: ${why}`));
    this.#queue.clear();
  }
}

function mayBeStored(why: string, cause: unknown): UnknownOutcomeError {
  return new UnknownOutcomeError(`the record may still be stored: ${why}`, { cause });
}
