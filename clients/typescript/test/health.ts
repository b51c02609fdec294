// Smoke test of Client and Producer against the daemon at WEIR_SOCKET, for clients/tls.sh.
import { readFileSync } from "node:fs";
import { Client, Producer } from "../src/index.js";

const file = (variable: string) => readFileSync(process.env[variable]!);
const tls = process.env.TLS_CA ? { ca: file("TLS_CA"), cert: file("TLS_CERT"), key: file("TLS_KEY") } : undefined;

const client = new Client({ tls });
// Each round trip is a chance for the reply to arrive before Node reports the write.
for (let i = 0; i < 200; i++) await client.health();
await client.close();

const producer = new Producer({ tls });
await producer.resume("health");
await producer.push("from a handler");
let missing = 20_000;
while (missing > 0) {
  const round = missing;
  for (let i = 0; i < round; i++) {
    await producer.send(Buffer.from(`record ${i}`), ({ state }) => {
      if (state === "acked") missing--;
    });
  }
  await producer.flush();
}
await producer.close();
