// The package in a browser. node.ts has the same exports.
import type { Dial } from "./connection.js";
import { WeidaError } from "./errors.js";
import type { Socket } from "./link.js";
import { connectWith } from "./requests.js";
import { consumeWith, subscribeWith } from "./subscriptions.js";
import type { Client, ConsumeOptions, Delivery, Message, Options, RejectableDelivery } from "./types.js";
import type { SubscribeOptions, Subscription } from "./types.js";
import { openSession } from "./webtransport.js";

export { WeidaError } from "./errors.js";
export type { ErrorCode } from "./errors.js";
export type { Client, Confirm, ConsumeOptions, Delivery, Message, Options, SendOptions } from "./types.js";
export type { RejectableDelivery, SubscribeOptions, Subscription } from "./types.js";
export { matches } from "./wire.js";

const dial: Dial = async (url, pin, options, signal) => {
  if (pin || options.identity) {
    throw new WeidaError("invalid", "a browser cannot use keys: remove the fingerprint from the address, and " +
      "give a token instead of an identity");
  }
  if (!options.webTransport || options.plain) return openWebSocket(url, signal);
  return openSession(url.replace("wss", "https"), signal);
};

const openWebSocket = (url: string, signal: AbortSignal): Promise<Socket> =>
  new Promise((resolve, reject) => {
    signal.throwIfAborted();
    let ws: WebSocket;
    try {
      ws = new WebSocket(url, "weida.0");
    } catch (error) { // such as plain HTTP from a page with HTTPS
      throw new WeidaError("invalid", (error as Error).message);
    }
    ws.binaryType = "arraybuffer";
    signal.onabort = (): void => {
      reject(signal.reason);
      ws.close();
    };
    ws.onclose = (): void =>
      reject(new WeidaError("unreachable", `cannot connect to ${url}: check that the server runs, that this browser ` +
        "trusts its certificate, and that it lists this page's origin"));
    ws.onopen = (): void =>
      resolve({
        write: (bytes) => ws.send(bytes),
        close: () => ws.close(1000),
        listen(data, ended): void {
          ws.onmessage = (event): void => data(new Uint8Array(event.data as ArrayBuffer));
          ws.onclose = (): void => ended(new WeidaError("unreachable", "the connection was cut"));
        },
      });
  });

/** Connects to a replier or a queue, at an address like web://example.com:443/orders. */
export function connect(address: string, options: Options = {}): Promise<Client> {
  return connectWith(dial, address, options);
}

/** Subscribes to a publisher. What it publishes while the connection is down is missed. */
export function subscribe(address: string, options: SubscribeOptions = {}): Promise<Subscription<Message>> {
  return subscribeWith(dial, address, options);
}

/**
 * Consumes from a queue. Each message stays there until it is settled. Of several addresses, it uses one at a time for
 * each broker or cluster, and fails over to the others.
 */
export function consume(
  address: string | readonly string[], options?: ConsumeOptions,
): Promise<Subscription<RejectableDelivery>>;
export function consume(address: string, options?: ConsumeOptions): Promise<Subscription<Delivery>>;
export function consume(
  address: string | readonly string[], options: ConsumeOptions = {},
): Promise<Subscription<RejectableDelivery>> {
  return consumeWith(dial, address, options);
}
