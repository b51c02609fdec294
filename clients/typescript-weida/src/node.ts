// The package in Node, where an address with a fingerprint runs TLS inside the WebSocket.
import { createHash } from "node:crypto";
import type { Duplex } from "node:stream";
import * as tls from "node:tls";
import { createWebSocketStream, WebSocket } from "ws";
import type { Dial } from "./connection.js";
import { WeidaError } from "./errors.js";
import type * as api from "./index.js";
import type { Socket } from "./link.js";
import { connectWith } from "./requests.js";
import { consumeWith, subscribeWith } from "./subscriptions.js";

export { WeidaError };
export { matches } from "./wire.js";

const MAX_WEBSOCKET_MESSAGE = 4 << 20;
/** How long the server has to hang up, in milliseconds. */
const CLOSE_TIMEOUT = 1000;

function credentials(identity: string | undefined): tls.SecureContext {
  try {
    const pem = identity?.replace(/^\uFEFF/, "");
    return tls.createSecureContext({ minVersion: "TLSv1.3", cert: pem, key: pem });
  } catch (error) {
    throw new WeidaError("invalid", `identity is not a certificate and its key in PEM: ${(error as Error).message}`);
  }
}

function fingerprint(socket: tls.TLSSocket): string {
  const key = socket.getPeerX509Certificate()?.publicKey.export({ type: "spki", format: "der" });
  return `sha256:${createHash("sha256").update(key ?? "").digest("hex")}`;
}

const dial: Dial = (url, pin, { identity }, signal) =>
  new Promise((resolve, reject) => {
    if (identity && !pin) throw new WeidaError("invalid", "an identity needs the server's fingerprint in the address");
    const secureContext = pin ? credentials(identity) : undefined;
    // With a pin, the inner TLS authenticates the server, and HTTPS only passes proxies.
    const ws = new WebSocket(url, pin ? "weida.0.tls" : "weida.0", {
      rejectUnauthorized: !pin, maxPayload: MAX_WEBSOCKET_MESSAGE, perMessageDeflate: false,
    });
    let failed: (error: WeidaError) => void = reject;
    const fail = (error: WeidaError): void => {
      failed(error);
      ws.terminate();
    };
    const watch = (stream: Duplex): void => {
      stream.on("error", (error: NodeJS.ErrnoException) =>
        fail(error.code?.endsWith("ALERT_BAD_CERTIFICATE")
          ? new WeidaError("rejected", "the server does not trust this client's key: add it to the server's clients")
          : new WeidaError("unreachable", `${url}: ${error.message || error.code}`)));
      for (const event of ["end", "close"]) {
        stream.on(event, () => fail(new WeidaError("unreachable", "the connection was cut")));
      }
    };
    const socketOf = (stream: Duplex): Socket => ({
      write: (bytes) => stream.write(bytes),
      close: () => void setTimeout(() => ws.terminate(), ws.readyState === ws.OPEN ? CLOSE_TIMEOUT : 0).unref(),
      listen(data, ended): void {
        failed = ended;
        stream.on("data", data);
      },
    });
    signal.onabort = (): void => fail(signal.reason as WeidaError);
    const outer = createWebSocketStream(ws);
    watch(outer);
    ws.on("open", () => {
      if (!secureContext) return resolve(socketOf(outer));
      const inner = tls.connect({ socket: outer, secureContext, rejectUnauthorized: false }, () => {
        const got = fingerprint(inner);
        if (got === pin) resolve(socketOf(inner));
        else fail(new WeidaError("untrusted", `the server's key is ${got}, not the one in the address`));
      });
      watch(inner);
    });
  });

export const connect: typeof api.connect = (address, options = {}) => connectWith(dial, address, options);
export const subscribe: typeof api.subscribe = (address, options = {}) => subscribeWith(dial, address, options);
export const consume: typeof api.consume = (address: string | readonly string[], options: api.ConsumeOptions = {}) =>
  consumeWith(dial, address, options);
