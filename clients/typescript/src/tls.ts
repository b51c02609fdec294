import { readFileSync } from "node:fs";
import { isIP } from "node:net";
import * as tls from "node:tls";
import { encodeFrame, MessageType } from "./codec.js";

/** The prefix of a remote address. See docs/spec/wire.md, "Over the network". */
export const TLS_SCHEME = "weir+tls://";

function file(variable: string): Buffer | undefined {
  const name = process.env[variable];
  return name ? readFileSync(name) : undefined;
}

/**
 * Connects and authenticates. Without options, the environment variables name the certificates. Rejects if the
 * daemon does not accept the certificate.
 */
export function connectTLS(
  address: string,
  timeoutMs: number,
  signal?: AbortSignal,
  options?: tls.ConnectionOptions,
): Promise<tls.TLSSocket> {
  return new Promise((resolve, reject) => {
    const url = new URL(address.replace(TLS_SCHEME, "https://"));
    const host = url.hostname.replace(/^\[|\]$/g, "");
    const socket = tls.connect({
      // TLS allows no IP address as a server name. Without a name, Node checks the certificate against host.
      ...(isIP(host) === 0 && { servername: host }),
      minVersion: "TLSv1.3",
      ...(options ?? { ca: file("WEIR_TLS_CA"), cert: file("WEIR_TLS_CERT"), key: file("WEIR_TLS_KEY") }),
      host,
      port: Number(url.port || 443),
    });
    const fail = (error: Error) => {
      clearTimeout(timer);
      signal?.removeEventListener("abort", closed);
      socket.destroy();
      reject(error);
    };
    const timer = setTimeout(() => fail(new Error("connection timed out")), timeoutMs);
    const closed = () => fail(new Error("the daemon closed the connection"));
    signal?.addEventListener("abort", closed);
    socket.on("error", fail);
    socket.on("close", closed);
    socket.setNoDelay(true);
    // The daemon verifies the client certificate after the client's handshake completes, so only a
    // reply proves that it was accepted.
    const probe = encodeFrame(MessageType.HealthCheck, 1, Buffer.alloc(0));
    socket.once("secureConnect", () => socket.write(probe));
    socket.on("readable", function answered() {
      if (socket.read(probe.length) === null) {
        return;
      }
      clearTimeout(timer);
      signal?.removeEventListener("abort", closed);
      socket.off("error", fail);
      socket.off("close", closed);
      socket.off("readable", answered);
      resolve(socket);
    });
  });
}
