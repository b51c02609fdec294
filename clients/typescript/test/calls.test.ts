/** Tests strings, AbortSignal, the bound on waiting senders, and the CommonJS build. */

import assert from "node:assert/strict";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { createRequire } from "node:module";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { Client, DURABLE, Producer, TransientError } from "../src/index.js";
import { until, withDaemon } from "./daemon.js";

void test("the CommonJS build sends strings as UTF-8", () =>
  withDaemon("file", async (daemon) => {
    const require = createRequire(import.meta.url);
    assert.match(require.resolve("weir-client"), /cjs/);
    const weir = require("weir-client");
    const client = new weir.Client({ path: daemon.socket });
    const producer = new weir.Producer({ path: daemon.socket });
    await client.push("grüß");
    await client.pushTracked("tracked");
    await client.pushBatch(["one", Buffer.from("two")]);
    await producer.send("sent", () => {});
    await Promise.all([client.close(), producer.close()]);
    const destination = new (require("weir-client/pino").Destination)({ path: daemon.socket });
    destination.write("logged\n");
    await until(() => daemon.ids().size === 6);
    assert.deepEqual([...daemon.ids().keys()].sort(), ["grüß", "logged", "one", "sent", "tracked", "two"]);
  }));

void test("a signal ends a call that connects, waits for its turn, or waits for its reply", async () => {
  const dir = mkdtempSync(join(tmpdir(), "weir-"));
  const server = createServer().listen(join(dir, "s"));
  const stop = new AbortController();
  const options = { signal: stop.signal };
  const silent = new Client({ path: join(dir, "s"), timeoutMs: 3_600_000 });
  const absent = new Client({ path: join(dir, "none"), timeoutMs: 3_600_000 });
  const calls = [silent.push("a", DURABLE, options), silent.health(options), absent.health(options)];
  const [peer] = await once(server, "connection");
  await once(peer, "data");
  const dropped = once(peer, "close");
  stop.abort("enough");
  assert.deepEqual(await Promise.allSettled(calls), calls.map(() => ({ status: "rejected", reason: "enough" })));
  await dropped;
  server.close();
  rmSync(dir, { recursive: true });
});

void test("waiting senders are bounded, and an aborted one frees its share", async () => {
  const producer = new Producer({ path: "/nowhere", inFlight: 1, waitingBytes: 15_000 });
  const record = Buffer.alloc(10_000, "x");
  const stop = new AbortController();
  let outcomes = 0;
  const report = () => void outcomes++;
  await producer.send(record, report);
  const waiting = producer.send(record, report, DURABLE, { signal: stop.signal });
  const flush = producer.flush({ signal: stop.signal });
  await assert.rejects(producer.send(record, report), TransientError);
  stop.abort();
  await Promise.all([waiting, flush].map((call) => assert.rejects(call, { name: "AbortError" })));
  const next = assert.rejects(producer.send(record, report), { name: "ClosedError" });
  await producer.close(0);
  await next;
  assert.equal(outcomes, 1);
});

void test("over 64 MiB may wait in a burst, but not in an outage", async () => {
  let down: () => void;
  const backedOff = new Promise<void>((resolve) => (down = resolve));
  const jitter = (): number => {
    down();
    return 0;
  };
  const producer = new Producer({ path: "/nowhere", jitter });
  const record = Buffer.alloc(10 << 20);
  await producer.send(record);
  const burst = Array.from({ length: 8 }, () => assert.rejects(producer.send(record), { name: "ClosedError" }));
  await backedOff;
  await assert.rejects(producer.send("x"), TransientError);
  await assert.rejects(producer.close(0), /1 records were not acked.*ENOENT/);
  await Promise.all(burst);
});
