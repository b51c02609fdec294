/** Producer.push. The conformance scenarios "push/" check the outcomes. */

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, type AddressInfo, type Socket } from "node:net";
import { test } from "node:test";
import { BUFFERED, ClosedError, NotSentError, Producer, UnknownOutcomeError } from "../src/index.js";
import { until, withDaemon } from "./daemon.js";
import { WATCHDOG_MS } from "./fake.js";

const NOWHERE = "/nonexistent/weir.sock";

test("pushes are stored once through kills", () => withDaemon("file", async (daemon) => {
  const producer = new Producer({ path: daemon.socket });
  const acked: string[] = [];
  let stop = false;
  const tasks = Array.from({ length: 50 }, async (_, task) => {
    for (let n = 0; !stop; n++) {
      await producer.push(`${task} ${n}`, { timeoutMs: WATCHDOG_MS });
      acked.push(`${task} ${n}`);
    }
  });
  for (let round = 0; round < 3; round++) {
    const goal = acked.length + 200;
    await until(() => acked.length >= goal);
    await daemon.kill();
    await daemon.start();
  }
  stop = true;
  await Promise.all(tasks);
  await producer.close();
  await until(() => daemon.ids().size >= acked.length);
  const ids = daemon.ids();
  assert.deepEqual([...ids.keys()].sort(), acked.sort());
  assert.ok([...ids.values()].every((all) => new Set(all).size === 1));
}));

test("a busy send does not starve a push", () => withDaemon("discard", async (daemon) => {
  const producer = new Producer({ path: daemon.socket, inFlight: 4 });
  let stop = false;
  const sending = (async () => {
    while (!stop) await producer.send("bulk");
  })();
  try {
    for (let n = 0; n < 10; n++) await producer.push("urgent", { timeoutMs: Infinity });
  } finally {
    stop = true;
  }
  await sending;
  await producer.close();
}));

test("an abort says whether the record may be stored", () => withDaemon("discard", async (daemon) => {
  const producer = new Producer({ path: daemon.socket });
  const reason = new Error("the caller left");
  await assert.rejects(producer.push("a", { signal: AbortSignal.abort(reason) }),
    (error) => error instanceof NotSentError && !error.mayBeStored && error.cause === reason);

  // Both records travel in one frame, so the callback of the first runs when the second has been sent.
  const controller = new AbortController();
  void producer.send("b", () => controller.abort(reason));
  await assert.rejects(producer.push("c", { signal: controller.signal }),
    (error) => error instanceof UnknownOutcomeError && error.mayBeStored && error.cause === reason);
  await producer.close();
}));

test("the timeout holds while a handshake hangs", async () => {
  const sockets: Socket[] = [];
  const silent = createServer((socket) => sockets.push(socket)).listen(0, "127.0.0.1");
  await once(silent, "listening");
  const path = `weir+tls://127.0.0.1:${(silent.address() as AddressInfo).port}`;
  const producer = new Producer({ path, timeoutMs: 3_600_000, tls: {} });
  await assert.rejects(producer.push("a", { timeoutMs: 100 }), NotSentError);
  await producer.close();
  await until(() => sockets.length > 0);
  for (const socket of sockets) socket.destroy();
  silent.close();
});

test("close ends a waiting push", async () => {
  const producer = new Producer({ path: NOWHERE });
  const waiting = assert.rejects(producer.push("a", { timeoutMs: Infinity }), ClosedError);
  await producer.close(0);
  await waiting;
});

test("invalid options are rejected", async () => {
  const producer = new Producer({ path: NOWHERE });
  for (const options of [{ timeoutMs: -1 }, { timeoutMs: NaN }, BUFFERED as never]) {
    await assert.rejects(producer.push("a", options), TypeError);
  }
});
