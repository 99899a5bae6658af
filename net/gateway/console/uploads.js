// The files that this tab sends, one after the other, and what has become of them. They outlive the page "Send".

import { count, el, warn } from "./parts.js";
import { agrees, counted, refill, refusal } from "./widgets.js";

/** Where the tab tells its next load what was not sent. */
const SLOT = "unsent";

/**
 * @typedef {(onProgress: (part: number) => void, signal: AbortSignal) => Promise<string>} Deliver Says how the file was accepted, or
 *   fails with the reason. Another call sends no duplicate.
 * @typedef {{ name: string, caption: string, deliver: Deliver, line: HTMLElement }} Upload
 */

/** @type {Set<Upload>} In their order, with the one under way. */
const waiting = new Set();
/** @type {Set<Upload>} */
const failed = new Set();
let accepted = 0;
let queue = Promise.resolve();
let stopping = new AbortController();

const badge = el("span");
const interrupted = el("p", { class: "bad" });
const total = el("span", { role: "status" });
const retrying = el("button", { type: "button", click: retry });
const dismissing = el("button", { type: "button", class: "plain", click: dismiss }, "Dismiss");
const failures = el("ul", { class: "sent", "aria-label": "Not sent" });
const others = el("ul", { class: "sent", "aria-label": "Images" });

/** @type {HTMLElement} The total, then the failures, then the other files, the latest first. */
export const report = el("div", { class: "uploads" }, interrupted, el("p", { class: "row" }, total, retrying, dismissing), failures, others);

/**
 * @param {string} name
 * @param {string} caption What follows the name.
 * @param {Deliver} deliver
 */
export function enqueue(name, caption, deliver) {
  // The total is of the files that were under way together.
  if (!waiting.size && !failed.size) accepted = 0;
  refill(interrupted);
  schedule({ name, caption, deliver, line: el("li") });
}

/** Call once. A browser asks in its own words before a page ends, and the next load says what was left. */
export function guardUploads() {
  document.getElementById("to-send")?.append(" ", badge);
  addEventListener("beforeunload", (event) => (waiting.size || failed.size) && event.preventDefault());
  addEventListener("pagehide", () => sessionStorage.setItem(SLOT, unsent()));
  const left = sessionStorage.getItem(SLOT);
  sessionStorage.removeItem(SLOT);
  if (left) tell(`Sending was interrupted. ${left}`);
  update();
}

/** Asks if signing out would leave files unsent. */
export const maySignOut = async () => !unsent() || agrees("Sign out, and stop sending?", unsent(), "Sign out");

/** Nothing goes on under the next key, and its owner sees no names. */
export function stopUploads() {
  const left = waiting.size + failed.size;
  stopping.abort();
  stopping = new AbortController();
  waiting.clear();
  failed.clear();
  accepted = 0;
  for (const part of [interrupted, failures, others]) part.replaceChildren();
  if (left) tell(`Signing out has stopped the sending. Not sent: ${counted(left, "file")}.`);
  update();
}

/** What would be left out if the sending ended now; empty if nothing. */
function unsent() {
  const [next] = waiting;
  const [refused] = failed;
  return [
    refused && `Not sent: ${counted(failed.size, "file")}, such as ${refused.name}.`,
    next && `Still to send: ${counted(waiting.size, "file")}, from ${next.name} on. That one may have arrived.`,
  ].filter(Boolean).join(" ");
}

/** @param {string} text */
function tell(text) {
  refill(interrupted, text);
  warn(text);
}

/** @param {Upload} upload */
function schedule(upload) {
  const { signal } = stopping;
  waiting.add(upload);
  describe(upload, el("span", { class: "quiet" }, "waiting"));
  others.prepend(upload.line);
  queue = queue.then(() => (signal.aborted ? undefined : run(upload, signal)));
  update();
}

/**
 * @param {Upload} upload
 * @param {AbortSignal} signal
 */
async function run(upload, signal) {
  const bar = el("progress", { max: 1, value: 0, "aria-label": `Sending ${upload.name}` });
  describe(upload, bar);
  const outcome = await upload.deliver((part) => (bar.value = part), signal).catch(refusal);
  if (signal.aborted) return;
  waiting.delete(upload);
  if (typeof outcome === "string") {
    accepted++;
    describe(upload, el("span", { class: "good" }, outcome));
  } else {
    failed.add(upload);
    describe(upload, el("span", { class: "bad" }, outcome.message));
    failures.append(upload.line);
  }
  update();
  if (!waiting.size && failed.size && !report.isConnected) warn(`${unsent()} The page “Send” has the reasons.`);
}

function retry() {
  const again = [...failed];
  failed.clear();
  again.forEach(schedule);
}

function dismiss() {
  // Otherwise the total would hide them.
  refill(interrupted, `Dismissed, and not sent: ${counted(failed.size, "file")}.`);
  failed.clear();
  failures.replaceChildren();
  update();
}

/**
 * @param {Upload} upload
 * @param {HTMLElement} state
 */
function describe({ name, caption, line }, state) {
  line.replaceChildren(el("bdi", {}, name), `${caption} `, state);
}

/** The total, on the page and in the header. */
function update() {
  const all = accepted + waiting.size + failed.size;
  const lack = failed.size ? el("b", { class: "bad" }, ` Not sent: ${count(failed.size)}.`) : undefined;
  refill(total, all ? `Accepted: ${count(accepted)} of ${counted(all, "file")}.` : undefined, lack);
  retrying.textContent = `Retry ${count(failed.size)}`;
  retrying.hidden = dismissing.hidden = !failed.size;
  const progress = waiting.size ? `${count(accepted)} of ${count(all)}` : "";
  Object.assign(badge, {
    textContent: failed.size ? `${count(failed.size)} not sent` : progress,
    className: `badge ${failed.size ? "stopped" : "degraded"}`,
  });
}
