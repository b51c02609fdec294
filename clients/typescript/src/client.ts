import { setTimeout as sleep } from "node:timers/promises";
import type { ConnectionOptions } from "node:tls";
import { Durability, type Coordinate } from "./codec.js";
import { Connection, DEFAULT_TIMEOUT_MS, polled, socketPath, type Receiver } from "./connection.js";
import { ClosedError, ProtocolError, TimedOutError, TransientError, type WeirError } from "./errors.js";
import * as exchange from "./exchange.js";
import { bytesOf, ReplyBuffer, type Payload, type Request } from "./exchange.js";
import { Mutex } from "./mutex.js";

const RETRY_MS = 20;
/** The errors of a connect while the daemon restarts. */
const RESTARTING = new Set(["ENOENT", "ECONNREFUSED", "EAGAIN"]);

/** Options for one call. */
export interface CallOptions {
  /** Ends the call, which rejects with the signal's reason. A record that was sent may be stored. */
  signal?: AbortSignal | undefined;
}

/** Connects a new client, and makes its calls fail at once while the daemon is down. Internal. */
export let connectOnce: (client: Client) => Promise<boolean>;

/** Sends any request. Internal. */
export let call: <T>(client: Client, request: Request<T>, signal: AbortSignal | undefined) => Promise<T>;

/** Returns how many connections a client has opened. Internal. */
export let connections: (client: Client) => number;

/** Options for a Client. */
export interface ClientOptions {
  /** The daemon's socket; default WEIR_SOCKET, else weir-data/weir.sock. */
  path?: string | undefined;
  /** Bounds each call, in milliseconds; default 30,000. */
  timeoutMs?: number;
  /**
   * For a path of the form weir+tls://HOST:PORT, the options for tls.connect, such as ca, cert and key. They
   * replace the WEIR_TLS variables.
   */
  tls?: ConnectionOptions | undefined;
}

/**
 * Sends one frame at a time over a single connection. It connects on demand, and keeps trying while
 * the daemon restarts. Concurrent calls are serialized. It keeps the process alive until it is closed.
 * A string is sent as UTF-8.
 *
 * A failed call rejects with a RefusedError, TransientError, UnknownOutcomeError or ClosedError.
 */
export class Client {
  readonly #path: string;
  readonly #tls: ConnectionOptions | undefined;
  readonly #timeoutMs: number;
  readonly #mutex = new Mutex();
  #link: Link | undefined;
  #closed = false;
  #patient = true; // retry connecting
  #connections = 0;

  static {
    call = (client, request, signal) => client.#call(request, signal);
    connections = (client) => client.#connections;
    connectOnce = async (client) => {
      client.#patient = false;
      await client.#mutex.acquire();
      client.#link = await client.#connect(performance.now() + client.#timeoutMs).catch(() => undefined);
      client.#mutex.release();
      return client.#link !== undefined;
    };
  }

  constructor(options: ClientOptions = {}) {
    this.#path = socketPath(options.path);
    this.#tls = options.tls;
    this.#timeoutMs = options.timeoutMs ?? DEFAULT_TIMEOUT_MS;
  }

  /** Sends a copy of a record of 1 byte to 16 MiB. Resolves once it has the given durability. */
  push(payload: Uint8Array, durability?: Durability, options?: CallOptions): Promise<void>;
  push(payload: Payload, durability?: Durability, options?: CallOptions): Promise<void>;
  async push(payload: Payload, durability: Durability = Durability.Durable, options?: CallOptions): Promise<void> {
    await this.#call(exchange.push(bytesOf(payload), durability), options?.signal);
  }

  /**
   * Pushes a record and resolves with its coordinate. Rejects with a RefusedError
   * (Reason.UnknownMessage) if the daemon does not support tracked pushes.
   */
  pushTracked(payload: Uint8Array, durability?: Durability, options?: CallOptions): Promise<Coordinate>;
  pushTracked(payload: Payload, durability?: Durability, options?: CallOptions): Promise<Coordinate>;
  async pushTracked(
    payload: Payload,
    durability: Durability = Durability.Durable,
    options?: CallOptions,
  ): Promise<Coordinate> {
    return this.#call(exchange.pushTracked(bytesOf(payload), durability), options?.signal);
  }

  /**
   * Sends 1 to 2048 records in one frame of at most 16 MiB. The daemon's record limit may be lower
   * (1024 by default). Element i of the result is true if record i was acked. If it is false, the
   * outcome is unknown and the record should be resent. An error applies to all records.
   */
  pushBatch(payloads: readonly Uint8Array[], durability?: Durability, options?: CallOptions): Promise<boolean[]>;
  pushBatch(payloads: readonly Payload[], durability?: Durability, options?: CallOptions): Promise<boolean[]>;
  async pushBatch(
    payloads: readonly Payload[],
    durability: Durability = Durability.Durable,
    options?: CallOptions,
  ): Promise<boolean[]> {
    return this.#call(exchange.pushBatch(payloads.map(bytesOf), durability), options?.signal);
  }

  /** Checks that the daemon responds. */
  async health(options?: CallOptions): Promise<void> {
    await this.#call(exchange.health(), options?.signal);
  }

  /** Waits for any call in progress, then closes. Later calls reject with a ClosedError. */
  async close(): Promise<void> {
    this.#closed = true;
    await this.#mutex.acquire();
    this.#drop();
    this.#mutex.release();
  }

  async #call<T>(request: Request<T>, signal: AbortSignal | undefined): Promise<T> {
    signal?.throwIfAborted();
    const deadline = performance.now() + this.#timeoutMs;
    if (!(await this.#mutex.acquire(this.#timeoutMs, signal))) {
      signal?.throwIfAborted();
      throw new TransientError("timed out waiting for other calls; nothing was sent");
    }
    try {
      if (this.#closed) throw new ClosedError("the client is closed");
      if (this.#link !== undefined) await polled();
      if (this.#link === undefined || this.#link.dead) this.#link = await this.#connect(deadline, signal);
      signal?.throwIfAborted();
      return await this.#link.exchange(request, deadline - performance.now(), signal);
    } catch (error) {
      if (!(error instanceof TransientError)) this.#drop();
      signal?.throwIfAborted();
      throw error;
    } finally {
      this.#mutex.release();
    }
  }

  async #connect(deadline: number, signal?: AbortSignal): Promise<Link> {
    for (;;) {
      try {
        const link = new Link(await Connection.open(this.#path, deadline - performance.now(), signal, this.#tls));
        this.#connections++;
        return link;
      } catch (error) {
        const cause = (error as Error).cause as NodeJS.ErrnoException | undefined;
        // A certificate file that is missing gives ENOENT too.
        const restarting = cause?.syscall !== "open" && RESTARTING.has(cause?.code ?? "");
        const patient = this.#patient && process.env.WEIR_CONNECT_RETRY !== "0";
        if (!restarting || !patient || deadline - performance.now() <= RETRY_MS) throw error;
      }
      await sleep(RETRY_MS);
      signal?.throwIfAborted();
      if (this.#closed) throw new ClosedError("the client is closed");
    }
  }

  #drop(): void {
    this.#link?.close();
    this.#link = undefined;
  }
}

/** A connection with one frame in flight. Close it after any error except TransientError. */
class Link implements Receiver {
  readonly #connection: Connection;
  readonly #replies = new ReplyBuffer();
  #request: Request<unknown> | undefined;
  #settle: ((answer: Uint8Array | WeirError) => void) | undefined;
  /** Whether the connection closed or received unsolicited data. */
  dead = false;

  constructor(connection: Connection) {
    this.#connection = connection;
    connection.start(this);
  }

  /** Sends the request and resolves with the parsed reply. */
  async exchange<T>(request: Request<T>, timeoutMs: number, signal?: AbortSignal): Promise<T> {
    const answer = await new Promise<Uint8Array | WeirError>((resolve) => {
      const giveUp = () => this.#settle?.(new TimedOutError());
      const timer = setTimeout(giveUp, timeoutMs);
      signal?.addEventListener("abort", giveUp);
      this.#request = request;
      this.#settle = (result) => {
        clearTimeout(timer);
        signal?.removeEventListener("abort", giveUp);
        this.#request = this.#settle = undefined;
        resolve(result);
      };
      this.#connection.write(request.frame);
    });
    if (answer instanceof Error) throw answer;
    return request.parse(answer);
  }

  close(): void {
    this.dead = true;
    this.#connection.destroy();
  }

  received(chunk: Buffer): void {
    if (this.#request === undefined || this.#settle === undefined) {
      this.close();
      return;
    }
    this.#replies.feed(chunk);
    let answer: Uint8Array | WeirError | undefined;
    try {
      answer = this.#replies.next(this.#request.sent);
      if (answer !== undefined && this.#connection.unwritten > 0) {
        answer = new ProtocolError("UnexpectedReply", "the frame was not fully written");
      }
    } catch (error) {
      answer = error as WeirError;
    }
    if (answer === undefined) return;
    if (this.#replies.length > 0) this.close(); // unsolicited data
    this.#settle(answer);
  }

  ended(error: WeirError): void {
    this.dead = true;
    this.#settle?.(error);
  }

  drained(): void {
    // There is one frame in flight, so there is nothing more to write.
  }
}
