/** Tests the pino transport, in pino's worker thread, against the real daemon. */

import assert from "node:assert/strict";
import { once } from "node:events";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { pino } from "pino";
import transport from "../src/pino.js";
import { until, withDaemon } from "./daemon.js";

test("log lines survive a restart of the daemon", () =>
  withDaemon("file", async (daemon) => {
    const target = fileURLToPath(new URL("../src/pino.js", import.meta.url));
    const stream = pino.transport({ target, options: { path: daemon.socket, closeTimeoutMs: 60_000 } });
    const log = pino(stream);
    log.info({ order: 7 }, "first");
    await daemon.kill();
    for (let i = 0; i < 2000; i++) log.info({ i }, "during the outage");
    await daemon.start();
    const closed = once(stream, "close");
    stream.end();
    await closed;
    await until(() => daemon.ids().size === 2001);
    const lines = [...daemon.ids().keys()].map((line) => JSON.parse(line) as { i?: number; order?: number });
    assert.equal(new Set(lines.map(({ i }) => i)).size, 2001);
    assert.ok(lines.some(({ order }) => order === 7));
  }));

test("a full queue drops lines and reports them", () =>
  withDaemon("file", async (daemon) => {
    await daemon.kill();
    const stream = transport({ path: daemon.socket, queueBytes: 100, closeTimeoutMs: 60_000 });
    for (let i = 0; i < 100; i++) stream.write(`line ${String(i).padStart(2, "0")}\n`);
    await daemon.start();
    await new Promise<void>((resolve) => stream.end(resolve));
    await until(() => daemon.ids().size === 15);
    assert.ok([...daemon.ids().keys()].some((line) => line.includes('"dropped":86')));
  }));
