// Sends images of an inbox's history again. The cluster copies no bytes, and forwards each image once for each idempotency key.
//
// A replay stops if the tab is closed or the receiver is full.

import { senderName } from "./keys.js";
import { bytes, count, el, json, say, warn } from "./parts.js";
import { counted, randomId, refill, refusal, sentence } from "./widgets.js";

/** Places of missing images that are named. */
const MISSING_MAX = 20;

/** @typedef {import("./selection.js").Selection} Selection */
/** @typedef {import("./keys.js").Rights} Rights */
/** @typedef {{ found: number, bytes: number | null, replayed: number, missed: number, missing: number[], next: string | null }} Progress */
/** @typedef {{ to: string, places?: number[], key?: string }} Order Without places, all that the filter admits. Without a key, a dry run. */

/**
 * Runs a replay to its end. After a failure, the same order continues it.
 * @param {Selection} selection
 * @param {Rights} rights
 * @param {Order} order
 * @param {{ signal?: AbortSignal, onProgress?: (progress: Progress) => void }} [watcher]
 * @returns {Promise<Progress>}
 */
async function replay(selection, rights, { to, places, key }, { signal, onProgress } = {}) {
  const query = new URLSearchParams(places ? [] : selection.historyFilter);
  query.set("from", senderName(rights, "console"));
  query.set("to", to);
  query.set("inbox", selection.state.inbox);
  if (!key) query.set("dry_run", "true");
  const headers = { "Content-Type": "application/json", ...(key && { "Idempotency-Key": key }) };
  const missing = [];
  for (let next; ;) {
    /** @type {Progress} */
    const progress = await json(`v1/inboxes/${encodeURIComponent(selection.name)}/replay?${query}`, {
      method: "POST", headers, signal, body: JSON.stringify({ places, next }),
    });
    missing.push(...progress.missing.slice(0, MISSING_MAX - missing.length));
    onProgress?.(progress);
    if (progress.next === null) return { ...progress, missing };
    next = progress.next;
  }
}

/** Counts the images, asks for their receiver, and shows the progress. */
export class ReplayDialog {
  #title = el("h2", { id: "question" }, "Counting the images …");
  /** @type {HTMLInputElement} */
  #to = el("input", { name: "receiver", required: true, autocapitalize: "none", autocomplete: "off", input: () => this.#offer() });
  /** @type {HTMLProgressElement} */
  #progress = el("progress", { hidden: true, "aria-label": "Replayed" });
  #status = el("p", { role: "status" });
  #start = el("button", { disabled: true }, "Replay");
  #cancel = el("button", { type: "button", class: "plain", autofocus: true, click: () => this.#dialog.close() }, "Cancel");
  /** @type {HTMLDialogElement} */
  #dialog = el("dialog", { class: "replay", "aria-labelledby": "question" });
  #closing = new AbortController();
  #isDone = false;

  /**
   * @param {Selection} selection
   * @param {Rights} rights
   * @param {number[]} [places] By default, all that the filter admits.
   */
  constructor(selection, rights, places) {
    this.selection = selection;
    this.rights = rights;
    this.places = places;
    this.signal = AbortSignal.any([selection.signal, this.#closing.signal]);
  }

  /** @returns {Promise<boolean>} When it is closed: whether the replay has reached its end. */
  show() {
    const submit = (/** @type {Event} */ event) => {
      event.preventDefault();
      void this.#run();
    };
    this.#to.value = this.selection.name;
    this.#dialog.append(el("form", { submit }, this.#title,
      el("p", {}, "They arrive as new images, the oldest first, and also stay in this history."),
      el("label", {}, "Receiver", this.#to), this.#progress, this.#status, el("div", { class: "row" }, this.#cancel, this.#start)));
    document.getElementById("page")?.append(this.#dialog);
    this.#dialog.showModal();
    this.#count().catch((error) => this.#fail(refusal(error).message));
    return new Promise((done) => this.#dialog.addEventListener("close", () => {
      this.#closing.abort();
      this.#dialog.remove();
      done(this.#isDone);
    }));
  }

  get #receivers() {
    return this.#to.value.replaceAll(" ", "");
  }

  /** Where the browser keeps the idempotency key until the end, so that a closed tab causes no duplicates. */
  get #slot() {
    return `replay:${this.selection.state.inbox}:${this.#receivers}:${this.places ?? this.selection.historyFilter}`;
  }

  async #count() {
    const { selection, rights, places, signal } = this;
    const plan = places ? { found: places.length, bytes: null } : await replay(selection, rights, { to: selection.name }, { signal });
    this.#title.textContent = `Replay ${counted(plan.found, "image")}${plan.bytes ? ` (${bytes(plan.bytes)})` : ""}?`;
    this.#progress.max = plan.found || 1;
    this.#start.disabled = plan.found === 0;
    this.#offer();
  }

  #offer() {
    const isBegun = localStorage.getItem(this.#slot) !== null;
    this.#start.textContent = isBegun ? "Continue" : "Replay";
    refill(this.#status, isBegun ? "This replay was interrupted. Continuing sends no image twice, and none that has arrived since it began." : "");
  }

  async #run() {
    const slot = this.#slot;
    const to = this.#receivers;
    const known = localStorage.getItem(slot);
    const key = known ?? randomId();
    let isBegun = known !== null;
    const onProgress = (/** @type {Progress} */ { replayed }) => {
      isBegun = true;
      this.#progress.value = replayed;
      refill(this.#status, `${count(replayed)} replayed`);
    };
    this.#setRunning(true);
    try {
      localStorage.setItem(slot, key);
      const end = await replay(this.selection, this.rights, { to, key, places: this.places }, { signal: this.signal, onProgress });
      localStorage.removeItem(slot);
      this.#finish(end, to);
    } catch (error) {
      const { status = 500, message } = refusal(error);
      if (this.signal.aborted) return warn("The replay is stopped. Replay the same images to continue it.");
      // A conflict ends a replay that has begun: its key would give the same answer for ever.
      this.#isDone = isBegun && status === 409;
      if (this.#isDone || (!isBegun && status < 500)) localStorage.removeItem(slot);
      this.#offer();
      this.#fail(message);
      if (localStorage.getItem(slot)) this.#status.append(" Some images may have arrived. Continuing sends none twice.");
    } finally {
      this.#setRunning(false);
    }
  }

  /** @param {boolean} isRunning */
  #setRunning(isRunning) {
    this.#to.disabled = this.#start.disabled = isRunning || this.#isDone;
    this.#progress.hidden = !isRunning;
    this.#cancel.textContent = isRunning ? "Stop" : "Close";
  }

  /**
   * @param {Progress} end
   * @param {string} to
   */
  #finish({ replayed, missed, missing }, to) {
    const outcome = `Replayed ${counted(replayed, "image")} to ${to}.`;
    this.#isDone = true;
    if (missed) return this.#fail(`${outcome} Gone or damaged, and left out: ${count(missed)}, at place ${missing.join(", ")}${missed > missing.length ? " and others" : ""}`);
    say(outcome);
    this.#dialog.close();
  }

  /** @param {string} message */
  #fail(message) {
    refill(this.#status, el("span", { class: "bad" }, ...sentence(message)));
  }
}
