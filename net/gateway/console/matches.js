// "12 matches": how many images a gallery's filter admits.

import { count, el, pause } from "./parts.js";
import { REST } from "./position.js";
import { refill } from "./widgets.js";

export class Matches {
  /** @type {HTMLElement} */
  element = el("b", { class: "matches" });
  /** What the inbox was like when it was counted. */
  #counted = "";
  #isCounting = false;

  /** @param {import("./selection.js").Selection} selection */
  constructor(selection) {
    this.selection = selection;
    if (selection.total === undefined) refill(this.element, "Counting …");
  }

  /** Counts in the background, if a filter is set and the inbox has changed. After a failure, the next call tries again. */
  update() {
    const { total, signature, state } = this.selection;
    const now = `${signature},${state.last_place}`;
    if (total !== undefined || this.#isCounting || now === this.#counted) return;
    this.#isCounting = true;
    this.#count().then(() => (this.#counted = now), () => undefined).finally(() => (this.#isCounting = false));
  }

  async #count() {
    const began = Date.now();
    const found = await this.selection.countBeside(0, 1);
    refill(this.element, `${count(found.count)}${found.hasMore ? "+" : ""} ${found.count === 1 && !found.hasMore ? "match" : "matches"}`);
    await pause(REST * (Date.now() - began), this.selection.signal);
  }
}
