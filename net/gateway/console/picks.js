// The images that are ticked in a gallery, and the buttons for them: those of a pool are decided or retried, and those of history
// replayed.

import { BulkDialog } from "./bulk.js";
import { RETRY_IS_FINAL, retryAll } from "./decisions.js";
import { count, el, say, token, warn } from "./parts.js";
import { ReplayDialog } from "./replay.js";
import { stageOf, titleOf } from "./selection.js";
import { Deed } from "./undo.js";
import { counted, refusal } from "./widgets.js";

/** Images that one click selects. */
const SELECTED_MAX = 10_000;

/** @typedef {import("./selection.js").Image} Image */

/** The ticks of the last gallery outlive its page. The anchor is the place that was clicked last. */
let kept = { gallery: "", ticked: /** @type {Map<number, Image>} */ (new Map()), anchor: 0 };

/**
 * Ticks hold for one inbox and filter: another would hide ticked images.
 * @param {import("./selection.js").Selection} selection
 */
const galleryOf = ({ state, historyFilter }) => [token(), state.inbox, historyFilter].join();

/**
 * The viewer has decided an image.
 * @param {import("./selection.js").Selection} selection
 * @param {number} place
 */
export function untick(selection, place) {
  if (kept.gallery === galleryOf(selection)) kept.ticked.delete(place);
}

export class Picks {
  /** @type {Map<number, Image>} By place, also those whose tiles have been scrolled away. */
  #ticked;
  /** @type {WeakMap<Element, Image>} What each checkbox stands for. */
  #images = new WeakMap();
  /** Clicks, one after the other. The buttons are disabled until the last is done, so that none acts on half a range. */
  #queue = Promise.resolve();
  #queued = 0;
  #all = this.#button("Select all", "plain", () => this.#select(this.selection));
  #failed = this.#button("Select all failed", "plain", () => this.#select(this.selection.withState("failed")));
  #none = this.#button("Select none", "plain", async () => this.#ticked.clear());
  #again = this.#button("", "", () => (this.selection.isHistory ? this.#replay() : this.#retry()));
  #decide = this.#button("", "", () => new BulkDialog(this.selection, this.rights, this.#ticked).show());
  /** @type {HTMLFieldSetElement} */
  element = el("fieldset", { class: "row", hidden: true }, this.#all, this.#failed, this.#none, this.#again, this.#decide);

  /**
   * @param {import("./selection.js").Selection} selection
   * @param {import("./keys.js").Rights} rights
   */
  constructor(selection, rights) {
    this.selection = selection;
    this.rights = rights;
    const gallery = galleryOf(selection);
    if (kept.gallery !== gallery) kept = { gallery, ticked: new Map(), anchor: 0 };
    this.#ticked = kept.ticked;
  }

  /**
   * The checkbox of a tile.
   * @param {Image} image
   * @returns {HTMLInputElement}
   */
  box(image) {
    const click = (/** @type {MouseEvent} */ event) => {
      const current = this.#images.get(/** @type {Element} */ (event.target)) ?? image;
      // Shift ticks a range. "Select all" takes the images that match the filter.
      this.#run(() => this.#toggle(current, event.shiftKey));
    };
    return el("input", { type: "checkbox", class: "pick", value: image.place, "aria-label": `Select ${titleOf(image)}`, click });
  }

  /**
   * Shows a checkbox if its image is selected, or can be.
   * @param {HTMLElement} box
   * @param {Image} image
   */
  admit(box, image) {
    this.#images.set(box, image);
    const ticked = this.#ticked.get(image.place);
    // In another stage, it is not what the user has ticked. But a lease may be this tab's own, which the viewer is just giving back.
    if (ticked && ![stageOf(ticked), "in work"].includes(stageOf(image))) this.#ticked.delete(image.place);
    box.hidden = !this.#fits(image) && !this.#ticked.has(image.place);
  }

  /** Brings the checkboxes and buttons up to date. */
  update() {
    const { isHistory, isReviewable, state, filter } = this.selection;
    const { size } = this.#ticked;
    const again = this.#places().length;
    for (const box of boxes()) box.checked = this.#ticked.has(Number(box.value));
    this.#all.hidden = !isReviewable || ["failed", "leased"].includes(filter.get("state") ?? "");
    this.#failed.hidden = !state.pool?.failed || (filter.get("state") ?? "failed") !== "failed";
    this.#none.hidden = !size;
    this.#again.hidden = !again && !isHistory;
    this.#again.textContent = `${isHistory ? "Replay" : "Retry"} ${again ? `${count(again)} selected` : "these"}`;
    this.#decide.hidden = !size || !isReviewable;
    this.#decide.textContent = `Decide ${count(size)} selected`;
    this.element.hidden = !this.selection.mayChange || (!isHistory && !isReviewable);
  }

  /** @param {Image} image */
  #fits(image) {
    if (!this.selection.mayChange) return false;
    return this.selection.isHistory || (this.selection.isReviewable && stageOf(image) !== "in work");
  }

  /**
   * @param {Image} image
   * @param {boolean} isRange With all images between it and the last click.
   */
  async #toggle(image, isRange) {
    const { place } = image;
    const start = (isRange && kept.anchor) || place;
    if (this.#ticked.has(place)) {
      for (const each of this.#ticked.keys()) if (each >= Math.min(start, place) && each <= Math.max(start, place)) this.#ticked.delete(each);
    } else if (start === place) {
      if (this.#fits(image)) this.#ticked.set(place, image);
    } else {
      await this.#tickRange(start, place);
    }
    kept.anchor = place;
  }

  /**
   * Asks the cluster, since the grid has only the tiles near those in view.
   * @param {number} start
   * @param {number} end
   */
  async #tickRange(start, end) {
    const { images, hasMore } = await this.selection.between(start, end, SELECTED_MAX).catch((error) => {
      throw new Error(`The range is not selected. ${refusal(error).message}`);
    });
    if (hasMore) return warn(`The range is not selected: it has more than ${count(SELECTED_MAX)} images. Choose a shorter one.`);
    const free = images.filter((image) => this.#fits(image));
    for (const image of free) this.#ticked.set(image.place, image);
    if (free.length < images.length) warn(`In work, and not selected: ${counted(images.length - free.length, "image")} of this range.`);
  }

  /** @param {import("./selection.js").Selection} selection */
  async #select(selection) {
    const { images, hasMore } = await selection.beside(0, 1, SELECTED_MAX);
    this.#ticked.clear();
    for (const image of images.filter((each) => this.#fits(each))) this.#ticked.set(image.place, image);
    if (hasMore) say(`The first ${count(SELECTED_MAX)} are selected.`);
    if (!this.#ticked.size) warn("No such image fits this filter.");
  }

  async #retry() {
    const places = this.#places();
    const deed = new Deed(this.selection);
    for (const image of this.#ticked.values()) if (stageOf(image) === "failed") deed.add("Retried", image, RETRY_IS_FINAL);
    const retried = await retryAll(this.selection, places);
    places.forEach((place) => this.#ticked.delete(place));
    say(`Retried ${counted(retried, "image")}.${retried < places.length ? ` Already retried or decided: ${count(places.length - retried)}.` : ""}`);
  }

  async #replay() {
    if (await new ReplayDialog(this.selection, this.rights, this.#ticked.size ? this.#places() : undefined).show()) this.#ticked.clear();
  }

  /** Those of the ticked images that can be replayed or retried, in order. */
  #places() {
    const images = [...this.#ticked.values()].filter((image) => this.selection.isHistory || stageOf(image) === "failed");
    return images.map((image) => image.place).sort((one, other) => one - other);
  }

  /**
   * @param {string} text
   * @param {string} kind
   * @param {() => Promise<void>} work
   * @returns {HTMLElement}
   */
  #button(text, kind, work) {
    return el("button", { type: "button", class: kind, click: () => this.#run(work) }, text);
  }

  /** @param {() => Promise<void>} work */
  #run(work) {
    const { signal } = this.selection;
    this.element.disabled = true;
    this.#queued++;
    this.#queue = this.#queue.then(work).catch((error) => signal.aborted || warn(refusal(error).message)).then(() => {
      this.element.disabled = --this.#queued > 0;
      if (!signal.aborted) this.update();
    });
  }
}

const boxes = () => /** @type {HTMLInputElement[]} */ ([...document.querySelectorAll(".pick:not([hidden])")]);
