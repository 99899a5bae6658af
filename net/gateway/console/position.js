// "3 of 98": where the viewer's image stands among those of its filter.

import { count, el, pause } from "./parts.js";

/** Counting makes a node look at images, so the next count waits so many times as long as the last one took. */
export const REST = 4;

/** @typedef {import("./selection.js").Selection} Selection */

export class Position {
  /** @type {HTMLElement} */
  element = el("span", { class: "position" });
  #place = 0;
  /** The `#question` that the text answers. */
  #answered = "";
  #isCounting = false;

  /** @param {Selection} selection */
  constructor(selection) {
    this.selection = selection;
  }

  /** @param {import("./selection.js").Image | undefined} image */
  show(image) {
    const place = image && (image.state === "received") === this.selection.isHistory ? image.place : 0;
    if (place !== this.#place) this.element.textContent = this.#answered = "";
    this.#place = place;
    if (this.#isCounting) return;
    this.#isCounting = true;
    // After a failure, the viewer's next refresh asks again.
    this.#count().catch(() => undefined).finally(() => (this.#isCounting = false));
  }

  get #question() {
    return [this.#place, this.selection.signature, this.selection.state.last_place].join();
  }

  async #count() {
    while (this.#place && this.#answered !== this.#question) {
      const began = Date.now();
      await this.selection.refresh();
      const place = this.#place;
      const question = this.#question;
      const text = await positionOf(this.selection, place);
      if (place === this.#place) {
        this.element.textContent = text;
        this.#answered = question;
      }
      await pause(REST * (Date.now() - began), this.selection.signal);
      if (place === this.#place) return;
    }
  }
}

/**
 * A number at which counting has stopped gets a plus.
 * @param {Selection} selection
 * @param {number} place
 */
async function positionOf(selection, place) {
  const { total } = selection;
  const among = (/** @type {number} */ rank) => `${count(rank)} of ${count(Math.max(rank, total ?? 0))}`;
  if (total !== undefined) {
    const ends = await Promise.all([selection.beside(0, 1, 1), selection.beside(0, -1, 1)]);
    const [first = 0, last = 0] = ends.map(({ images }) => images[0]?.place);
    // Without gaps, the places tell.
    if (Math.abs(last - first) + 1 === total) return among(Math.abs(place - first) + 1);
  }
  const before = await selection.countBeside(place, -1);
  const rank = before.count + 1;
  if (total !== undefined && !before.hasMore) return among(rank);
  const after = await selection.countBeside(place, 1);
  if (total !== undefined && !after.hasMore) return among(total - after.count);
  const isOpen = total === undefined && (before.hasMore || after.hasMore);
  return `${count(rank)}${before.hasMore ? "+" : ""} of ${count(total ?? rank + after.count)}${isOpen ? "+" : ""}`;
}
