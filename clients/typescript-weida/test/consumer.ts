// The driver for TestConsumerBehaviour of cmd/weida, which describes its instructions.
import { writeSync } from "node:fs";
import { setTimeout } from "node:timers/promises";
import { consume } from "../src/node.js";

for await (const job of await consume((process.argv[3] ?? "").split(","))) {
  const [name, verb, number] = job.text().split(" ");
  const n = Number(number);
  writeSync(1, `${name}\n`);
  if (verb === "abandon") break;
  if (verb === "wait" || verb === "crash") await setTimeout(n);
  if (verb === "crash") process.exit(3);
  if (verb === "block") Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, n);
  if (verb === "requeue" && job.attempt <= n) job.requeue();
  else if (verb === "reject") job.reject();
  else job.settle();
  if (verb === "leave") break;
}
