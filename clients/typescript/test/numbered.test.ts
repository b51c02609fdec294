/** Tests numbered pushes: the vectors, and what the scenarios of `conformance client` cannot. */

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";
import { MAX_PAYLOAD_BYTES, MessageType, encodePushNumbered } from "../src/codec.js";
import { ReplyBuffer } from "../src/exchange.js";
import { Producer, TransientError } from "../src/index.js";
import { decodeProgress } from "../src/writer.js";
import { withDaemon } from "./daemon.js";

const hex = (text: string) => Buffer.from(text, "hex");

void test("the vectors", () => {
  const file = new URL("../../../../conformance/vectors/numbered.json", import.meta.url);
  let checked = 0;
  for (const { fields, request, reply } of JSON.parse(readFileSync(file, "utf8")).exchanges) {
    if (fields === undefined) continue;
    const first = BigInt(fields.first);
    const numbering = { token: hex(fields.token), name: hex(fields.name), flags: fields.flags, first };
    assert.equal(encodePushNumbered(1, numbering, fields.records.map(hex)).toString("hex"), request);
    const bytes = hex(reply);
    const replies = new ReplyBuffer();
    replies.feed(bytes);
    const read = () => decodeProgress(replies.next(MessageType.PushNumbered)!);
    const number = () => (first > 0n ? first + BigInt(fields.records.length - 1) : bytes.readBigUInt64LE(18));
    if (bytes[5] === MessageType.Nack) assert.throws(read, TransientError);
    else assert.deepEqual(read(), { status: bytes[17], number: number() });
    checked++;
  }
  assert.ok(checked > 10);
});

void test("the largest record is stored", () =>
  withDaemon("discard", async (daemon) => {
    const producer = new Producer({ path: daemon.socket });
    const states: string[] = [];
    for (const size of [MAX_PAYLOAD_BYTES, 1]) {
      await producer.send(Buffer.alloc(size), ({ state }) => void states.push(state));
    }
    await producer.close();
    assert.deepEqual(states, ["acked", "acked"]);
  }));

void test("resume comes first", async () => {
  const producer = new Producer({ path: "/nowhere" });
  for (const [name, atLeast] of [["", 0], ["n".repeat(256), 0], ["n", -1], ["n", 0.5]] as const) {
    await assert.rejects(producer.resume(name, atLeast), TypeError);
  }
  await producer.send("x", () => undefined);
  await assert.rejects(producer.resume("n"), /in use/);
  await producer.close(0);
});
