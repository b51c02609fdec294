"use strict";
const $ = id => document.getElementById(id);
const count = n => n >= 100 || Number.isInteger(n) ? Math.round(n).toLocaleString("en") : n.toPrecision(2);
const size = n => {
	const units = ["B", "KiB", "MiB", "GiB", "TiB"];
	let i = 0;
	while (n >= 1024 && i < units.length - 1) { n /= 1024; i++; }
	return (i ? Number(n.toPrecision(3)) : Math.round(n)) + " " + units[i];
};
const age = s => s < 120 ? `${s} s` : s < 7200 ? `${Math.floor(s / 60)} min` : s < 172800 ? `${Math.floor(s / 3600)} h` : `${Math.floor(s / 86400)} days`;
const OLD = 300; // seconds after which a message is worth a warning
const make = (tag, text, props) => Object.assign(document.createElement(tag), { textContent: text }, props);

function setStatus(id, level, text, more) {
	const li = $(id);
	if (li.dataset.shown === level + text + more) return; // screen readers should announce only changes
	li.dataset.shown = level + text + more;
	li.className = level;
	li.replaceChildren(make("b", text), make("span", more || "", { className: "sub" }));
}

const samples = []; // responses from the last 10 s, for the rates

// rate returns the growth of a counter per second.
function rate(path, name) {
	const first = samples[0], last = samples.at(-1), q = first.queues.find(q => q.path === path);
	return last.at > first.at && q ? Math.max(0, (last.queues.find(q => q.path === path)[name] - q[name]) / (last.at - first.at) * 1000) : 0;
}

async function refresh() {
	const options = () => ({ cache: "no-store", signal: AbortSignal.timeout(10000) });
	const [ready, response] = await Promise.all([fetch("readyz", options()), fetch("api/v1/queues", options())]);
	const why = await ready.text(), answer = await response.json(), queues = answer.queues || [];
	samples.push({ at: Date.now(), queues });
	while (samples[0].at < Date.now() - 10000) samples.shift();

	const warnings = (answer.warnings || []).join("; ");
	const down = queues.filter(q => q.no_quorum), degraded = queues.filter(q => (q.current_replicas || 0) < q.replicas);
	if (down.length) setStatus("taken", "bad", `No quorum for ${down.map(q => q.path).join(", ")}.`, warnings);
	else if (ready.ok && degraded.length) setStatus("taken", "warn", `Replicas of ${degraded.map(q => q.path).join(", ")} are not current.`, warnings);
	else if (ready.ok && warnings) setStatus("taken", "warn", `Accepting messages, but ${warnings.startsWith("connector ") ? "a connector" : warnings.startsWith("clients ") ? "a listener" : "the cluster"} needs attention.`, warnings);
	else if (ready.ok) setStatus("taken", "good", "Accepting messages.", "");
	else setStatus("taken", "bad", "Refusing messages.", why);
	const waits = q => q.messages - q.unsettled - q.dead;
	const unconsumed = queues.filter(q => waits(q) > 0 && q.consumers === 0), dead = queues.filter(q => q.dead > 0);
	const unknown = queues.filter(q => q.unknown);
	const stalled = queues.find(q => q.delivery_stall), unstored = queues.filter(q => q.store_error && q.messages > 0);
	const failing = queues.filter(q => q.delayed > 0), old = queues.find(q => q.oldest_age_seconds >= OLD);
	const lossy = queues.filter(q => q.unacknowledged_lost > 0), lost = lossy.reduce((n, q) => n + q.unacknowledged_lost, 0);
	if (lost) setStatus("processed", "bad", `${count(lost)} ${lost === 1 ? "message was" : "messages were"} lost from ${lossy.map(q => q.path).join(", ")}.`, "The log is damaged. Check the disk, and send them again if you can. Then run: weida queue acknowledge");
	else if (unknown.length) setStatus("processed", "warn", `The state of ${unknown.map(q => q.path).join(", ")} is unknown.`, "No node answers for it.");
	else if (unstored.length) setStatus("processed", "warn", `Messages in ${unstored.map(q => q.path).join(", ")} may be waiting for the store.`, "");
	else if (stalled) setStatus("processed", "warn", `Delivery from ${stalled.path} is stalled.`, stalled.delivery_stall);
	else if (unconsumed.length) setStatus("processed", "warn", `No consumers for ${unconsumed.map(q => q.path).join(", ")}.`, `${count(unconsumed.reduce((n, q) => n + waits(q), 0))} waiting. Are the consumers running and authorized?`);
	else if (dead.length) setStatus("processed", "warn", `Failed messages in ${dead.map(q => q.path).join(", ")} are waiting for space in the dead-letter queue.`, "");
	else if (failing.length) setStatus("processed", "warn", `Consumers are returning messages to ${failing.map(q => q.path).join(", ")}.`, `${count(failing.reduce((n, q) => n + q.delayed, 0))} waiting to be tried again.`);
	else if (old) setStatus("processed", "warn", `A message has been in ${old.path} for ${age(old.oldest_age_seconds)}.`, "Are its consumers slow or hung?");
	else setStatus("processed", "good", queues.some(q => q.messages > 0) ? "Processing messages." : "Everything is processed.", "");
	document.title = (ready.ok && !down.length && !lost ? "" : "! ") + "weida broker";

	const row = (tag, cells) => {
		const tr = make("tr", "");
		tr.append(...cells.map(([text, n]) => make(tag, text, { className: n ? "n" : "" })));
		return tr;
	};
	$("queues").replaceChildren(
		row("th", [["Queue"], ["Waiting", 1], ["Oldest", 1], ["Unsettled", 1], ["Consumers", 1], ["Received/s", 1], ["Processed/s", 1], ["Requeued", 1], ["Dead letters", 1], ["Refused", 1], ["Lost", 1], ["Size", 1]]),
		...queues.map(q => row("td", [[q.path + (q.state ? `, ${q.state}` : "") + (q.replicas && !q.no_quorum ? `, ${q.current_replicas || 0} of ${q.replicas} replicas current` : "") + (q.store_error ? `: ${q.store_error}` : "")], [count(waits(q)), 1], [q.messages ? age(q.oldest_age_seconds || 0) : "", 1], [count(q.unsettled), 1], [count(q.consumers), 1],
			[count(rate(q.path, "admitted")), 1], [count(rate(q.path, "settled")), 1], [count(q.requeued), 1], [count(q.dead_lettered), 1], [count(q.refused), 1], [count(q.lost || 0), 1], [size(q.bytes), 1]]
			.map(([text, n]) => [n && q.unknown ? "?" : text, n]))));
	$("hint").textContent = "To see messages: weida queue peek QUEUE";
}

(async () => {
	for (;;) {
		try {
			await refresh();
			document.body.classList.remove("stale");
		} catch (err) {
			document.body.classList.add("stale");
			setStatus("taken", "bad", "The broker is not responding.", `This data is stale. Is the broker running? (${err.message})`);
			document.title = "! weida broker";
		}
		await new Promise(done => setTimeout(done, 1000));
	}
})();
