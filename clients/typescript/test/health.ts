// Smoke test of Client and Producer against the daemon at WEIR_SOCKET.
import { Client, Producer } from "../src/index.js";

const client = new Client();
await client.health();
await client.close();

const producer = new Producer();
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
