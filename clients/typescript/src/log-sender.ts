/** The parts that the pino transport and destination share. See docs/guides/clients.md, "Log handlers". */

import { setTimeout as sleep } from "node:timers/promises";
import { Client, call, connectOnce, connections } from "./client.js";
import { Durability, MessageType } from "./codec.js";
import { UnknownOutcomeError, WeirError } from "./errors.js";
import { Writer, complain } from "./writer.js";

const BATCH_RECORDS = 512;
const FIRST_PAUSE_MS = 50;
const MAX_PAUSE_MS = 500;
const REPORT_MS = 1_000;
export const BATCH_BYTES = 1024 * 1024;
export const MAX_LINE_BYTES = 8 * 1024 * 1024;
export const DEFAULT_QUEUE_BYTES = 8 * 1024 * 1024;
export const DEFAULT_CLOSE_MS = 5_000;
/** pino's number for the level fatal. */
export const FATAL = 60;

export { complain };

/** Reports dropped lines on standard error, at most once a second unless print is called. */
export class Losses {
  #unprinted = 0;
  #printedAt = -Infinity;
  #timer: NodeJS.Timeout | undefined;

  add(lines: number): void {
    this.#unprinted += lines;
    if (this.#unprinted === 0) return;
    if (performance.now() - this.#printedAt >= REPORT_MS) this.print();
    else this.#timer ??= setTimeout(() => this.print(), REPORT_MS).unref();
  }

  print(): void {
    clearTimeout(this.#timer);
    this.#timer = undefined;
    if (this.#unprinted === 0) return;
    complain(`${this.#unprinted} log lines were dropped`);
    this.#unprinted = 0;
    this.#printedAt = performance.now();
  }
}

/** Receives the progress of a Sender. */
export interface Progress {
  /** The oldest lines are acked, except for a number that the daemon refused. */
  settled(lines: number, bytes: number, refused: number): void;
  /** Whether the daemon was reachable, or took the latest batch. */
  up(up: boolean): void;
}

/** Resends lines until they are acked. */
export class Sender {
  readonly #client: Client;
  readonly #progress: Progress;
  readonly #stop = new AbortController();
  readonly #writer = new Writer();
  #oldConnection = -1; // up to this one of the client's, the daemon lacks numbered pushes
  #queue: Buffer[] = [];
  #unnoticed = 0; // drops not yet reported in a record
  #connected = false; // the first connect was tried
  #sending = false;

  constructor(path: string | undefined, progress: Progress) {
    this.#client = new Client({ path });
    this.#progress = progress;
  }

  /** Whether all lines and all notices of drops are settled. */
  get idle(): boolean {
    return this.#queue.length === 0 && this.#unnoticed === 0;
  }

  add(line: Buffer): void {
    this.#queue.push(line);
    void this.#send();
  }

  /** Schedules a record that reports dropped lines. */
  notice(lines: number): void {
    this.#unnoticed += lines;
    void this.#send();
  }

  /** Stops sending. No progress is reported afterwards. */
  async close(): Promise<void> {
    this.#stop.abort();
    await this.#client.close();
  }

  async #send(): Promise<void> {
    if (this.#sending) return;
    this.#sending = true;
    try {
      if (!this.#connected) {
        this.#connected = true;
        const up = await connectOnce(this.#client);
        this.#progress.up(up);
        if (!up) await sleep(FIRST_PAUSE_MS);
      }
      await Promise.resolve(); // batch the lines logged in the same tick
      while (!this.idle) await this.#sendBatch();
    } catch (error) {
      if (!this.#stop.signal.aborted) throw error;
    } finally {
      this.#sending = false;
    }
  }

  async #sendBatch(): Promise<void> {
    const dropped = this.#unnoticed;
    if (dropped > 0) {
      const notice = { level: 40, time: Date.now(), msg: "log lines were dropped: weir was not accepting them" };
      await this.#push([Buffer.from(JSON.stringify({ ...notice, dropped }))]);
    }
    let count = 0;
    let size = 0;
    for (const line of this.#queue) {
      if (count === BATCH_RECORDS || (count > 0 && size + line.length > BATCH_BYTES)) break;
      count++;
      size += line.length;
    }
    const refused = await this.#push(this.#queue.slice(0, count));
    this.#stop.signal.throwIfAborted();
    this.#queue.splice(0, count);
    this.#unnoticed += refused - dropped;
    this.#progress.up(true);
    this.#progress.settled(count, size, refused);
  }

  /** Retries until each line is acked or permanently refused. Returns the number refused. */
  async #push(batch: Buffer[]): Promise<number> {
    const signal = this.#stop.signal;
    for (let pause = FIRST_PAUSE_MS; batch.length > 0; pause = Math.min(2 * pause, MAX_PAUSE_MS)) {
      try {
        batch = await this.#attempt(batch, signal);
        if (batch.length === 0) break;
      } catch (error) {
        if (!(error instanceof WeirError)) throw error;
        if (error.state === "refused") {
          if (batch.length === 1) {
            this.#writer.settled++;
            return 1;
          }
          const half = batch.length >> 1;
          return (await this.#push(batch.slice(0, half))) + (await this.#push(batch.slice(half)));
        }
      }
      this.#progress.up(false);
      if (pause < MAX_PAUSE_MS && 2 * pause >= MAX_PAUSE_MS) { // once for each outage
        complain("log lines are waiting in memory, and are lost if the process ends first");
      }
      await sleep(pause, undefined, { signal });
    }
    return 0;
  }

  /** Pushes the lines once, and returns those that are not acked. */
  async #attempt(batch: Buffer[], signal: AbortSignal): Promise<Buffer[]> {
    const writer = this.#writer;
    if (connections(this.#client) > this.#oldConnection) {
      const frame = writer.frame(Durability.Durable, 0, batch);
      const parse = (reply: Uint8Array) => writer.check(reply, batch.length);
      try {
        await call(this.#client, { frame, sent: MessageType.PushNumbered, parse }, signal);
        writer.settled += batch.length;
        return [];
      } catch (error) {
        if (error instanceof UnknownOutcomeError) writer.unanswered = writer.settled + batch.length;
        if (!(error instanceof WeirError) || !writer.fallsBack(error)) throw error;
      }
      this.#oldConnection = connections(this.#client) + 1;
      writer.settled += BATCH_RECORDS; // some of these numbers may be stored, so other lines must not get them
    }
    const acked = await this.#client.pushBatch(batch, Durability.Durable, { signal });
    return batch.filter((_, i) => !acked[i]);
  }
}
