/** Tests against the real daemon: no acked record is lost when it is killed and restarted. */

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { root, until, withDaemon } from "./daemon.js";
import { BUFFERED, Client, DURABLE, Producer, WeirError, keyOf, type State } from "../src/index.js";

const ROUNDS = 4;
const ACKS_PER_ROUND = 3000;
const BENCH_MS = 600;

/** The payloads that were acked, and the keys of the tracked ones. */
class Ledger {
  readonly acked = new Set<string>();
  readonly keys = new Map<string, string>();
  refused = 0;
  stopped = false;

  track(payload: string, state: State): void {
    if (state === "acked") this.acked.add(payload);
    if (state === "refused") this.refused++;
  }

  async produce(path: string): Promise<void> {
    const producer = new Producer({ path, maxBackoffMs: 100 });
    for (let i = 0; !this.stopped; i++) {
      const payload = `producer ${i}`;
      await producer.send(Buffer.from(payload), ({ state }) => this.track(payload, state), i % 2 ? BUFFERED : DURABLE);
    }
    await producer.close();
  }

  /** Pushes single records and batches, pausing only while the daemon is down. */
  async call(path: string): Promise<void> {
    const client = new Client({ path });
    for (let i = 0; !this.stopped; i++) {
      const payloads = Array.from({ length: 10 }, (_, k) => `call ${i}/${k}`);
      const [first, second, ...rest] = payloads.map((payload) => Buffer.from(payload));
      try {
        this.keys.set(payloads[0]!, keyOf(await client.pushTracked(first!)));
        this.track(payloads[0]!, "acked");
        await client.push(second!);
        this.track(payloads[1]!, "acked");
        const acked = await client.pushBatch(rest);
        acked.forEach((ok, k) => this.track(payloads[k + 2]!, ok ? "acked" : "unknown"));
      } catch (error) {
        assert.ok(error instanceof WeirError && error.state === "unknown", String(error));
        await sleep(5);
      }
    }
    await client.close();
  }
}

test("every acked record arrives", () =>
  withDaemon("file", async (daemon) => {
    const ledger = new Ledger();
    const jobs = Promise.all([ledger.produce(daemon.socket), ledger.call(daemon.socket)]);
    try {
      for (let round = 0; round <= ROUNDS; round++) {
        const enough = ledger.acked.size + ACKS_PER_ROUND;
        await until(() => ledger.acked.size >= enough);
        if (round === ROUNDS) break;
        await daemon.kill();
        await daemon.start();
      }
    } finally {
      ledger.stopped = true;
      await jobs;
    }
    await until(() => {
      const ids = daemon.ids();
      return [...ledger.acked].every((payload) => ids.has(payload));
    });
    const ids = daemon.ids();
    assert.equal(ledger.refused, 0);
    assert.deepEqual([...ids].filter(([payload, all]) => payload.startsWith("producer") && new Set(all).size > 1), []);
    for (const kind of ["producer", "call"]) assert.ok([...ledger.acked].some((payload) => payload.startsWith(kind)));
    // The key of a tracked push is the id that is delivered.
    for (const [payload, key] of ledger.keys) assert.ok(ids.get(payload)?.includes(key), payload);
  }));

test("the example", () =>
  withDaemon("file", async (daemon) => {
    const lines = Array.from({ length: 1234 }, (_, i) => `line ${i}`);
    const file = join(daemon.dir, "lines.txt");
    writeFileSync(file, lines.join("\n")); // no trailing newline
    const example = join(root, "clients", "typescript", "examples", "tail.mjs");
    const child = spawn(process.execPath, [example, "--socket", daemon.socket, file], { stdio: "inherit" });
    assert.deepEqual(await once(child, "exit"), [0, null]);
    await until(() => {
      const ids = daemon.ids();
      return lines.every((line) => ids.has(line));
    });
  }));

async function rate(push: () => Promise<number>): Promise<string> {
  const start = performance.now();
  let count = 0;
  while (performance.now() < start + BENCH_MS) count += await push();
  return ((1000 * count) / (performance.now() - start)).toFixed(0);
}

test("speed: printed, not asserted", (t) =>
  withDaemon("discard", async (daemon) => {
    const payload = Buffer.alloc(256);
    const batch = Array<Buffer>(1000).fill(payload);
    const client = new Client({ path: daemon.socket });
    const producer = new Producer({ path: daemon.socket, inFlight: 256 });
    const one = await rate(() => client.push(payload).then(() => 1));
    const many = await rate(async () => {
      for (let i = 0; i < 2048; i++) await producer.send(payload, () => undefined);
      return 2048;
    });
    const batches = await rate(async () => (await client.pushBatch(batch)).filter(Boolean).length);
    await producer.close();
    await client.close();
    t.diagnostic("TypeScript, durable, 256 bytes, 1 connection, records/s:");
    t.diagnostic(`${one} one at a time, ${many} with 256 in flight, ${batches} in batches of 1,000`);
  }));
