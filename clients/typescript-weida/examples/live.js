// Shows the records that weir sends to a broker's queue. ../README.md says how to run it.
import { consume } from "../dist/index.js";

const MAX_ROWS = 200;
const MAX_CHARACTERS = 2000;
const MAX_IDS = 10_000;

const form = document.querySelector("form");
const rows = document.querySelector("tbody");
const state = document.querySelector("#state");
const seen = new Set(); // recent ids, since a record may come again after a lost connection
let count = 0;

function show(record) {
  if (record.id && seen.has(record.id)) return;
  if (seen.add(record.id).size > MAX_IDS) seen.delete(seen.values().next().value);
  const row = document.createElement("tr");
  const text = record.text();
  row.insertCell().textContent = new Date().toLocaleTimeString();
  // A record is text, never HTML.
  row.insertCell().textContent = text.length > MAX_CHARACTERS ? `${text.slice(0, MAX_CHARACTERS)}…` : text;
  rows.prepend(row);
  rows.children[MAX_ROWS]?.remove();
  document.querySelector("#count").textContent = `Records: ${(++count).toLocaleString()}`;
}

form.onsubmit = async (event) => {
  event.preventDefault();
  const { address, token, plain } = form.elements;
  form.querySelector("button").disabled = true;
  state.textContent = "Connecting…";
  try {
    const records = await consume(address.value, {
      token: token.value,
      plain: plain.checked,
      onConnection: (lost) => (state.textContent = lost ? `Reconnecting: ${lost.message}.` : "Connected."),
    });
    state.textContent = "Connected.";
    for await (const record of records) {
      show(record);
      record.settle();
    }
  } catch (error) {
    state.textContent = `Stopped: ${error.message}.`;
  }
  form.querySelector("button").disabled = false;
};
