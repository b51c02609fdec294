// Subscriptions to publishers and to queues.
import { Reader, toHex, varint } from "./bytes.js";
import { Connection, count, type Dial, encode, MAX_FRAME_BYTES } from "./connection.js";
import { check, Code, Invalid, WeidaError } from "./errors.js";
import { type Link, Reset } from "./link.js";
import { RECORD_ID, toMessage, tooLarge } from "./requests.js";
import type { ConsumeOptions, Delivery, Message, SubscribeOptions, Subscription } from "./types.js";
import { encodeFrame, type Header, Kind, parseHeader, readBatch, readFrame } from "./wire.js";

const PROCESSED = 5;
const MAX_FILTERS = 256;
/** The milliseconds for which a loop over a backlog may keep the event loop from running. */
const MAX_BUSY = 5;

/** Lets the event loop send settlements and answer pings. A timer would be slow, above all in a hidden page. */
function turn(): Promise<void> {
  return new Promise((resolve) => {
    // Node's TLS inside a WebSocket takes one turn to finish a write, and another to begin the next.
    if (typeof setImmediate === "function") return void setImmediate(() => setImmediate(resolve));
    const { port1, port2 } = new MessageChannel();
    port1.onmessage = (): void => resolve(port1.close());
    port2.postMessage(undefined);
  });
}

/** Returns the messages on the link's next stream. */
async function receive(c: Connection, link: Link): Promise<[Header, Uint8Array][]> {
  const bytes = await link.read(await link.accept(), c.maxBytes + MAX_FRAME_BYTES);
  if (!bytes) throw tooLarge(c);
  const r = new Reader(bytes);
  let [kind, header] = readFrame(r);
  const messages = kind === Kind.batch ? readBatch(header) : [];
  if (kind === Kind.batch) [kind, header] = readFrame(r);
  check(kind === Kind.data, "an unexpected frame");
  messages.push([header, r.take(r.left)]);
  return messages.map(([fields, payload]) => [parseHeader(Kind.data, fields), payload]);
}

/** Subscribes on a new link, and returns what makes the application's messages from that link's. */
type Attach<T> = (link: Link) => (header: Header, payload: Uint8Array) => T;

/** Streams are read only when the application asks, so a slow one holds the server back. */
async function open<T>(c: Connection, attach: Attach<T>): Promise<Subscription<T>> {
  let current: [Link, ReturnType<Attach<T>>] | undefined;
  await c.start((link) => (current = [link, attach(link)]));

  async function* messages(): AsyncGenerator<T> {
    let turned = performance.now();
    try {
      while (!c.final) {
        if (!current || current[0].error) {
          await c.changed.next();
          continue;
        }
        const [link, make] = current;
        const some = await receive(c, link).catch((error: unknown) => {
          if (error instanceof Invalid) link.violated(error);
          else if (!(error instanceof Reset) && error !== link.error) throw error;
          return [];
        });
        for (const [header, payload] of some) {
          if (payload.length > c.maxBytes) throw tooLarge(c);
          // A redelivery may have killed a consumer before, so the earlier settlements go first.
          if (header.delivery_attempt || performance.now() - turned > MAX_BUSY) {
            await turn();
            turned = performance.now();
          }
          const takenBack = link.error && header.report_id !== undefined;
          if (!c.final && !takenBack) yield make(header, payload);
        }
      }
      if (c.final.code !== "closed") throw c.final;
    } catch (error) {
      c.closeCode = (): number => Code.none; // a message that is too large has failed
      throw error;
    } finally {
      await c.close();
    }
  }
  const iterator = messages();
  return { [Symbol.asyncIterator]: () => iterator, close: () => c.close() };
}

export async function subscribeWith(dial: Dial, address: string, o: SubscribeOptions): Promise<Subscription<Message>> {
  const c = new Connection(dial, address, o);
  const filters = o.filters ?? [""];
  if (!Array.isArray(filters) || filters.length === 0 || filters.length > MAX_FILTERS) {
    throw new WeidaError("invalid", `filters must be an array of 1 to ${MAX_FILTERS} strings`);
  }
  const frames = filters.map((filter: string) => encode(Kind.subscribe, { endpoint: c.path, filter }));
  return open(c, (link) => {
    for (const frame of frames) link.send(frame);
    return toMessage;
  });
}

export async function consumeWith(dial: Dial, address: string, o: ConsumeOptions): Promise<Subscription<Delivery>> {
  const c = new Connection(dial, address, o);
  const prefetch = count("prefetch", o.prefetch ?? 64);
  const subscription = { endpoint: c.path, filter: o.filter ?? "" };
  const subscribe = encode(Kind.subscribe, subscription);
  return open(c, (link) => {
    // Credit is a total for the link, which each finished message raises by one.
    let [granted, allowed] = [0, prefetch];
    let timer: ReturnType<typeof setTimeout> | undefined;
    const grant = (): void => {
      clearTimeout(timer);
      timer = undefined;
      if (!c.final) link.send(encodeFrame(Kind.credit, { ...subscription, limit: BigInt((granted = allowed)) }));
    };
    // The code tells the queue whether a message was being worked on (docs/weida-protocol.md, "Attempts").
    let working = 0;
    c.closeCode = (): number => (working === 0 ? Code.canceled : Code.none);
    link.send(subscribe);
    grant();
    return (header, payload): Delivery => {
      let { report_id } = header;
      working++;
      const finish = (records: number[]): void => {
        if (report_id === undefined) return;
        link.send(encodeFrame(Kind.cursor, { report_id }, records));
        report_id = undefined;
        working--;
        if (++allowed - granted >= prefetch / 4) grant();
        else timer ??= setTimeout(grant, 10);
      };
      const id = header.extensions?.get(RECORD_ID);
      return {
        ...toMessage(header, payload),
        id: id && toHex(id),
        attempt: Number(header.delivery_attempt ?? 1),
        settle: () => finish([PROCESSED, ...varint(payload.length)]),
        requeue: () => finish([]),
      };
    };
  });
}
