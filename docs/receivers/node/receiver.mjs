// An endpoint for weir that stores each record once: node receiver.mjs ADDRESS FILE.
//
// It responds with 200 only after the record's line is on stable storage. A duplicate, recognized
// by its key, also gets a 200 but is not stored again. It takes the formats raw, request and ndjson,
// and templates that write one line for each record.
import { createHash } from "node:crypto";
import { createServer } from "node:http";
import { fdatasyncSync, openSync, readFileSync, writeSync } from "node:fs";

const [address, path] = process.argv.slice(2);
const file = openSync(path, "a+", 0o600);
const text = readFileSync(path, "utf8");
const seen = new Set();
for (const line of text.split("\n")) {
	try {
		seen.add(JSON.parse(line).key);
	} catch {
		// the end of the file, or a line torn by a crash, so never acknowledged
	}
}
if (text !== "" && !text.endsWith("\n")) writeAll(Buffer.from("\n"));
fdatasyncSync(file); // an earlier run may have died between a write and its sync

function writeAll(bytes) {
	for (let at = 0; at < bytes.length;) at += writeSync(file, bytes, at);
}

/**
 * Expands a Weir-Positions like "A=1-2,5 B=1" to A=1, A=2, A=5 and B=1.
 * @param {string} header
 * @returns {Generator<string>}
 */
function* positions(header) {
	for (const group of header.split(" ")) {
		const at = group.lastIndexOf("=") + 1;
		for (const range of group.slice(at).split(",")) {
			const [first, last = first] = range.split("-").map(Number);
			for (let index = first; index <= last; index++) yield group.slice(0, at) + index;
		}
	}
}

/**
 * Returns the records of a request by their keys, or null if they do not have one key each.
 * @param {Record<string, string | undefined>} headers
 * @param {Buffer} body
 * @returns {Map<string, Buffer> | null}
 */
function recordsOf(headers, body) {
	if (!headers["weir-positions"]) {
		// In a forwarded request, Idempotency-Key is the client's, and other records may have it too.
		const key = headers["weir-record-id"] ?? headers["idempotency-key"];
		return key ? new Map([[key, body]]) : null;
	}
	const keys = positions(headers["weir-positions"]);
	const records = new Map();
	const lines = body.toString("latin1").replace(/\n$/, "").split("\n"); // latin1 keeps every byte
	for (const line of lines) {
		const key = keys.next();
		if (key.done) return null;
		const bytes = Buffer.from(line, "latin1");
		// A machine that is restored from a snapshot uses positions again, so the bytes count too.
		records.set(`${key.value} ${createHash("sha256").update(bytes).digest("hex")}`, bytes);
	}
	return keys.next().done ? records : null;
}

/** @param {Map<string, Buffer>} records */
function keep(records) {
	try {
		for (const [key, body] of records) {
			if (seen.has(key)) continue;
			writeAll(Buffer.from(JSON.stringify({ key, body: body.toString("base64") }) + "\n"));
			seen.add(key);
		}
		fdatasyncSync(file);
	} catch {
		process.exit(1); // the file's state is unknown: restart and reread it
	}
}

const server = createServer(async (request, response) => {
	try {
		const parts = [];
		for await (const part of request) parts.push(part);
		const records = recordsOf(request.headers, Buffer.concat(parts));
		if (records) keep(records);
		response.writeHead(records ? 200 : 400).end();
	} catch {
		response.writeHead(503).end(); // weir will retry
	}
});
const colon = address.lastIndexOf(":");
server.listen(Number(address.slice(colon + 1)), address.slice(0, colon), () => console.log("receiving"));
