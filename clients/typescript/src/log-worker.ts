/** The worker thread of a pino destination. It gets lines, and numbers of dropped lines, as messages. */

import { parentPort, workerData } from "node:worker_threads";
import { Cell, type WorkerData } from "./destination.js";
import { complain, Sender } from "./log-sender.js";

const { path, cells } = workerData as WorkerData;

function changed(): void {
  Atomics.add(cells, Cell.Changes, 1n);
  Atomics.notify(cells, Cell.Changes);
}

const sender = new Sender(path, {
  settled(lines, bytes, refused) {
    if (refused > 0) complain(`${refused} log lines were dropped`);
    Atomics.add(cells, Cell.Bytes, BigInt(bytes));
    Atomics.add(cells, Cell.Lines, BigInt(lines));
    changed();
  },
  up(up) {
    Atomics.store(cells, Cell.Down, up ? 0n : 1n);
    changed();
  },
});

parentPort?.on("message", (message: string | number) => {
  if (typeof message === "number") sender.notice(message);
  else sender.add(Buffer.from(message));
});
