// The images that are ticked in a gallery, and the buttons for them: failed ones are retried, and those of history replayed.

import { retryAll } from "./decisions.js";
import { count, el, say } from "./parts.js";
import { ReplayDialog } from "./replay.js";
import { stageOf, titleOf } from "./selection.js";
import { counted, refusal } from "./widgets.js";

/** Failed images that one click selects. */
const SELECTED_MAX = 10_000;

/** @typedef {import("./selection.js").Image} Image */

export class Picks {
  /** @type {Set<number>} Places, also of tiles that have been scrolled away. */
  #places = new Set();
  /** The place that was clicked last. */
  #anchor = 0;
  #all = el("button", { type: "button", class: "plain", click: () => this.#run(() => this.#selectFailed()) }, "Select all failed");
  #none = el("button", { type: "button", class: "plain", click: () => this.#run(async () => this.#places.clear()) }, "Select none");
  #act = el("button", { type: "button", click: () => this.#run(() => (this.selection.isHistory ? this.#replay() : this.#retry())) });
  /** @type {HTMLFieldSetElement} */
  element = el("fieldset", { class: "row", hidden: true }, this.#all, this.#none, this.#act);

  /**
   * @param {import("./selection.js").Selection} selection
   * @param {import("./keys.js").Rights} rights
   */
  constructor(selection, rights) {
    this.selection = selection;
    this.rights = rights;
  }

  /**
   * The checkbox of a tile.
   * @param {Image} image
   * @returns {HTMLInputElement}
   */
  box(image) {
    const click = (/** @type {MouseEvent} */ event) => this.#toggle(image.place, event.shiftKey);
    return el("input", { type: "checkbox", class: "pick", value: image.place, "aria-label": `Select ${titleOf(image)}`, click });
  }

  /**
   * Whether an image can be selected. If not, it is no longer.
   * @param {Image} image
   */
  admit(image) {
    const fits = this.selection.isHistory || stageOf(image) === "failed";
    if (!fits) this.#places.delete(image.place);
    return fits;
  }

  /** Brings the checkboxes and buttons up to date. */
  update() {
    const { isHistory, state, filter } = this.selection;
    const { size } = this.#places;
    for (const box of boxes()) box.checked = this.#places.has(Number(box.value));
    this.#all.hidden = !state.pool?.failed || (filter.get("state") ?? "failed") !== "failed";
    this.#none.hidden = !size;
    this.#act.hidden = !size && !isHistory;
    this.#act.textContent = `${isHistory ? "Replay" : "Retry"} ${size ? `${count(size)} selected` : "these"}`;
    this.element.hidden = this.#all.hidden && this.#act.hidden;
  }

  /**
   * @param {number} place
   * @param {boolean} isRange With all tiles between it and the last click.
   */
  #toggle(place, isRange) {
    const start = (isRange && this.#anchor) || place;
    const isAdded = !this.#places.has(place);
    for (const each of boxes().map((box) => Number(box.value))) {
      if (each < Math.min(start, place) || each > Math.max(start, place)) continue;
      if (isAdded) this.#places.add(each);
      else this.#places.delete(each);
    }
    this.#anchor = place;
    this.update();
  }

  async #selectFailed() {
    const { images, hasMore } = await this.selection.withState("failed").beside(0, 1, SELECTED_MAX);
    this.#places = new Set(images.map((image) => image.place));
    if (hasMore) say(`The first ${count(SELECTED_MAX)} are selected.`);
    if (!images.length) say("No failed image fits this filter.");
  }

  async #retry() {
    const places = this.#sorted();
    const retried = await retryAll(this.selection, places);
    places.forEach((place) => this.#places.delete(place));
    say(`Retried ${counted(retried, "image")}.${retried < places.length ? ` Already retried or decided: ${count(places.length - retried)}.` : ""}`);
  }

  async #replay() {
    if (await new ReplayDialog(this.selection, this.rights, this.#places.size ? this.#sorted() : undefined).show()) this.#places.clear();
  }

  #sorted() {
    return [...this.#places].sort((one, other) => one - other);
  }

  /** @param {() => Promise<void>} work */
  async #run(work) {
    this.element.disabled = true;
    await work().catch((error) => this.selection.signal.aborted || say(refusal(error).message));
    this.element.disabled = false;
    if (!this.selection.signal.aborted) this.update();
  }
}

const boxes = () => /** @type {HTMLInputElement[]} */ ([...document.querySelectorAll(".pick:not([hidden])")]);
