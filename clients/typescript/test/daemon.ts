/** Test support for running the real daemon. */

import assert from "node:assert/strict";
import { spawn, type ChildProcess } from "node:child_process";
import { once } from "node:events";
import { closeSync, existsSync, mkdtempSync, openSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { fileURLToPath } from "node:url";
import { Client } from "../src/index.js";

const LIMIT_MS = 60_000;

export const root = fileURLToPath(new URL("../../../..", import.meta.url));

/** Runs bin/weir in a temporary directory. */
export class Daemon {
  readonly dir = mkdtempSync(join(tmpdir(), "weir-"));
  readonly socket = join(this.dir, "weir.sock");
  #process!: ChildProcess;

  constructor(readonly sink: string) {}

  async start(): Promise<void> {
    const log = openSync(join(this.dir, "weir.log"), "a");
    const args = ["run", "--data-dir", this.dir, "--admin", "", "--sink", this.sink];
    this.#process = spawn(process.env.WEIR_BIN ?? join(root, "bin", "weir"), args, { stdio: ["ignore", log, log] });
    await once(this.#process, "spawn");
    closeSync(log);
    await until(async () => {
      assert.equal(this.#process.exitCode, null, this.log());
      const client = new Client({ path: this.socket, timeoutMs: 5000 });
      return client.health().then(() => true, () => false).finally(() => client.close());
    });
  }

  log(): string {
    return readFileSync(join(this.dir, "weir.log"), "utf8");
  }

  async kill(): Promise<void> {
    const exit = once(this.#process, "exit");
    this.#process.kill("SIGKILL");
    await exit;
  }

  async close(): Promise<void> {
    const exit = once(this.#process, "exit");
    this.#process.kill("SIGTERM");
    const [code] = (await exit) as [number | null];
    assert.equal(code, 0, this.log());
    rmSync(this.dir, { recursive: true });
  }

  /** The ids under which each payload was delivered. */
  ids(): Map<string, string[]> {
    const found = new Map<string, string[]>();
    const path = join(this.dir, "delivered.jsonl");
    if (!existsSync(path)) return found;
    const lines = readFileSync(path, "utf8").split("\n");
    lines.pop(); // empty, or being written
    for (const line of lines) {
      const { payload, id } = JSON.parse(line) as { payload: string; id: string };
      const ids = found.get(payload);
      if (ids === undefined) found.set(payload, [id]);
      else ids.push(id);
    }
    return found;
  }
}

/** Polls until done. */
export async function until(done: () => boolean | Promise<boolean>): Promise<void> {
  const limit = performance.now() + LIMIT_MS;
  while (!(await done())) {
    assert.ok(performance.now() < limit, "timed out waiting for the condition");
    await sleep(20);
  }
}

export async function withDaemon(sink: string, body: (daemon: Daemon) => Promise<void>): Promise<void> {
  const daemon = new Daemon(sink);
  await daemon.start();
  try {
    await body(daemon);
  } finally {
    await daemon.close();
  }
}
