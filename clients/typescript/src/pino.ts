import { Writable } from "node:stream";
import { Client } from "./client.js";
import { WeirError } from "./errors.js";

const BATCH_RECORDS = 512;
const BATCH_BYTES = 1024 * 1024;
const MAX_LINE_BYTES = 8 * 1024 * 1024;
const FIRST_PAUSE_MS = 50;
const MAX_PAUSE_MS = 2_000;

/** Options for the transport. */
export interface TransportOptions {
  /** The daemon's socket; default WEIR_SOCKET, else weir-data/weir.sock. */
  path?: string;
  /** The maximum total size of unacked lines; default 8 MiB. */
  queueBytes?: number;
  /** How long to keep retrying queued lines at exit; default 5,000. */
  closeTimeoutMs?: number;
}

/**
 * A pino transport that stores each log line as a record:
 * `pino({ transport: { target: "weir-client/pino" } })`.
 *
 * It never blocks the application. Lines are resent until acked, so a daemon restart may duplicate
 * lines but loses none. Lines that do not fit in the queue are dropped, and a warn record reports
 * how many.
 */
export default function transport(options: TransportOptions = {}): Writable {
  return new Transport(options);
}

class Transport extends Writable {
  readonly #client: Client;
  readonly #queueBytes: number;
  readonly #closeTimeoutMs: number;
  #queue: Buffer[] = [];
  #bytes = 0; // queued or in flight
  #rest = Buffer.alloc(0); // the current, unterminated line
  #unreported = 0; // drops not yet reported in a record
  #sending: Promise<void> | undefined;
  #aborted = false;
  #wake = (): void => {};

  constructor(options: TransportOptions) {
    super({ decodeStrings: true });
    this.#client = new Client({ path: options.path });
    this.#queueBytes = options.queueBytes ?? 8 * 1024 * 1024;
    this.#closeTimeoutMs = options.closeTimeoutMs ?? 5_000;
  }

  override _write(chunk: Buffer, _encoding: BufferEncoding, done: () => void): void {
    const text = this.#rest.length > 0 ? Buffer.concat([this.#rest, chunk]) : chunk;
    let from = 0;
    for (let end = text.indexOf(10); end >= 0; end = text.indexOf(10, from)) {
      this.#add(text.subarray(from, end));
      from = end + 1;
    }
    this.#rest = Buffer.from(text.subarray(from));
    done();
  }

  override _final(done: () => void): void {
    this.#add(this.#rest);
    const timer = setTimeout(() => {
      this.#aborted = true;
      this.#wake();
    }, this.#closeTimeoutMs);
    void (async () => {
      await this.#sending;
      clearTimeout(timer);
      await this.#client.close();
      const lost = this.#unreported + this.#queue.length;
      if (lost > 0) process.stderr.write(`weir: ${lost} log lines were dropped\n`);
      done();
    })();
  }

  #add(line: Buffer): void {
    if (line.length === 0) return;
    if (line.length > MAX_LINE_BYTES || (this.#bytes > 0 && this.#bytes + line.length > this.#queueBytes)) {
      this.#unreported++;
      return;
    }
    this.#queue.push(Buffer.from(line)); // copy, to avoid retaining the whole chunk
    this.#bytes += line.length;
    this.#sending ??= this.#send().finally(() => (this.#sending = undefined));
  }

  /** Drains the queue. */
  async #send(): Promise<void> {
    await Promise.resolve(); // batch the lines logged in the same tick
    while (!this.#aborted && (this.#queue.length > 0 || this.#unreported > 0)) {
      const unreported = this.#unreported;
      if (unreported > 0) {
        const notice = { level: 40, time: Date.now(), msg: "log lines were dropped: weir was not accepting them",
          dropped: unreported };
        await this.#push([Buffer.from(JSON.stringify(notice))]);
        if (this.#aborted) return;
        this.#unreported -= unreported;
      }
      let count = 0;
      let size = 0;
      for (const line of this.#queue) {
        if (count === BATCH_RECORDS || (count > 0 && size + line.length > BATCH_BYTES)) break;
        count++;
        size += line.length;
      }
      if (count === 0) continue;
      const refused = await this.#push(this.#queue.slice(0, count));
      if (this.#aborted) return;
      this.#queue.splice(0, count);
      this.#bytes -= size;
      this.#unreported += refused;
    }
  }

  /** Retries until each line is acked or permanently refused. Returns the number refused. */
  async #push(batch: Buffer[]): Promise<number> {
    for (let pause = FIRST_PAUSE_MS; !this.#aborted; pause = Math.min(2 * pause, MAX_PAUSE_MS)) {
      try {
        const acked = await this.#client.pushBatch(batch);
        batch = batch.filter((_, i) => !acked[i]);
        if (batch.length === 0) return 0;
      } catch (error) {
        if (!(error instanceof WeirError)) throw error;
        if (error.state === "refused") {
          if (batch.length === 1) return 1;
          const half = batch.length >> 1;
          return (await this.#push(batch.slice(0, half))) + (await this.#push(batch.slice(half)));
        }
      }
      await new Promise<void>((resolve) => {
        const timer = setTimeout(resolve, pause);
        this.#wake = () => {
          clearTimeout(timer);
          resolve();
        };
      });
    }
    return 0;
  }
}
