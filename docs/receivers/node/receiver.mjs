// An endpoint for weir's raw format that stores each record once: node receiver.mjs ADDRESS FILE.
//
// It responds with 200 only after the record's line is on stable storage. A duplicate, recognized
// by its Idempotency-Key, also gets a 200 but is not stored again.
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

function keep(key, body) {
	if (seen.has(key)) return;
	try {
		writeAll(Buffer.from(JSON.stringify({ key, body: body.toString("base64") }) + "\n"));
		fdatasyncSync(file);
	} catch {
		process.exit(1); // the file's state is unknown: restart and reread it
	}
	seen.add(key);
}

const server = createServer(async (request, response) => {
	try {
		const parts = [];
		for await (const part of request) parts.push(part);
		keep(request.headers["idempotency-key"], Buffer.concat(parts));
		response.writeHead(200).end();
	} catch {
		response.writeHead(503).end(); // weir will retry
	}
});
const colon = address.lastIndexOf(":");
server.listen(Number(address.slice(colon + 1)), address.slice(0, colon), () => console.log("receiving"));
