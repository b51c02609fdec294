// Sends the bursts of clients/speed.py. It uses only what every release has.
import { Buffer } from "node:buffer";
import process from "node:process";
import { createInterface } from "node:readline";
import { Client, Producer } from "../dist/index.js";

const record = Buffer.alloc(256);
const batch = Array(1000).fill(record);
const client = new Client({ path: process.argv[2] });
const producer = new Producer({ path: process.argv[2] });

for await (const name of createInterface({ input: process.stdin })) {
  let acked = 0;
  if (name === "single") {
    for (; acked < 100; acked++) await client.push(record);
  } else if (name === "producer") {
    const report = ({ error }) => void (acked += error ? 0 : 1);
    for (let i = 0; i < 10_000; i++) await producer.send(record, report);
    await producer.flush();
  } else {
    for (let i = 0; i < 20; i++) acked += (await client.pushBatch(batch)).filter(Boolean).length;
  }
  process.stdout.write(`${acked}\n`);
}
await producer.close();
await client.close();
