// "12 matches": how many images a gallery's filter admits, or would admit in the history.
//
// A count that ends with a plus was cut short: more images may match.

import { count, el, pause } from "./parts.js";
import { REST } from "./position.js";
import { refill } from "./widgets.js";

export class Matches {
  /** @type {HTMLElement} */
  element = el("b", { class: "matches" });
  /** @type {{ text: string, href: string } | undefined} Those in the history, if no waiting image matches. */
  #retained;
  /** What the inbox was like when it was counted. */
  #counted = "";
  #isCounting = false;

  /** @param {import("./selection.js").Selection} selection */
  constructor(selection) {
    this.selection = selection;
    if (selection.total === undefined) refill(this.element, "Counting …");
  }

  /** @returns {(Node | string)[]} A sentence that leads to the matches in the history, if there are only those. */
  get inHistory() {
    const retained = this.#retained;
    return retained ? [" The history has ", el("a", { href: retained.href }, retained.text), "."] : [];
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
    const { selection } = this;
    const found = await selection.countBeside(0, 1);
    refill(this.element, matchesOf(found));
    const history = selection.withState("received");
    const mayHaveLeft = !found.count && !selection.isHistory && history.total === undefined
      && selection.history?.retained.images;
    const retained = mayHaveLeft ? await history.countBeside(0, 1) : undefined;
    this.#retained = retained?.count ? { text: matchesOf(retained), href: history.galleryAt(0) } : undefined;
    await pause(REST * (Date.now() - began), this.selection.signal);
  }
}

/** @param {{ count: number, hasMore: boolean }} found */
function matchesOf(found) {
  const noun = found.count === 1 && !found.hasMore ? "match" : "matches";
  // A plus means that the console stopped counting there, so more images may match.
  return `${count(found.count)}${found.hasMore ? "+" : ""} ${noun}`;
}
