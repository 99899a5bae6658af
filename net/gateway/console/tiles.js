// The tiles of a gallery. Each fetches its picture when it comes into view.

import { bytes, el } from "./parts.js";
import { pictureOf } from "./pictures.js";
import { stageOf, titleOf } from "./selection.js";
import { every } from "./widgets.js";

const AGAIN_MS = 2000;

/** @typedef {import("./selection.js").Image} Image */
/** @typedef {{ element: HTMLElement, image: Image, frame: HTMLElement, caption: HTMLElement, badge: HTMLElement, loading?: AbortController }} Tile */

export class Tiles {
  /** @type {Map<Element, Tile>} Those without a picture. */
  #blank = new Map();
  #observer = new IntersectionObserver((changes) => this.#onSeen(changes), { rootMargin: "80px" });

  /** @param {import("./selection.js").Selection} selection */
  constructor(selection) {
    this.selection = selection;
    selection.signal.addEventListener("abort", () => [...this.#blank.values()].forEach((tile) => this.forget(tile)));
  }

  /**
   * @param {Image} image
   * @returns {Tile}
   */
  make(image) {
    const [frame, badge] = [el("span", { class: "frame" }), el("span")];
    const caption = el("span", { class: "caption" }, ...captionOf(image));
    const link = el("a", { href: this.selection.viewerAt(image.place) }, frame, caption, badge);
    const tile = { element: el("li", { "data-place": image.place }, link), image, frame, caption, badge };
    this.update(tile, image);
    this.#blank.set(tile.element, tile);
    this.#observer.observe(tile.element);
    return tile;
  }

  /**
   * Only the stage of an image changes.
   * @param {Tile} tile
   * @param {Image} image
   */
  update({ badge }, image) {
    const stage = stageOf(image);
    if (badge.textContent !== stage) Object.assign(badge, { textContent: stage, className: `badge ${stage === "failed" ? "stopped" : "degraded"}` });
  }

  /** @param {Tile} tile */
  forget(tile) {
    this.#observer.unobserve(tile.element);
    this.#blank.delete(tile.element);
    tile.loading?.abort();
  }

  /** @param {IntersectionObserverEntry[]} changes */
  #onSeen(changes) {
    for (const { target, isIntersecting } of changes) {
      const tile = this.#blank.get(target);
      tile?.loading?.abort();
      if (!tile || !isIntersecting) continue;
      const { signal } = (tile.loading = new AbortController());
      void every(AGAIN_MS, signal, () => this.#load(tile, signal));
    }
  }

  /**
   * @param {Tile} tile
   * @param {AbortSignal} signal
   */
  async #load(tile, signal) {
    const picture = await pictureOf(this.selection.name, tile.image, "small", signal).catch(() => undefined);
    if (!picture) return;
    // The caption names it.
    if (picture.element instanceof HTMLImageElement) picture.element.alt = "";
    tile.frame.replaceChildren(picture.element);
    tile.caption.replaceChildren(...captionOf(picture.image));
    this.forget(tile);
  }
}

/**
 * @param {Image} image
 * @returns {HTMLElement[]}
 */
function captionOf(image) {
  const labels = Object.entries(image.labels ?? {}).filter(([key]) => key !== "input").map((label) => label.join("=")).join(", ");
  const lines = [image.path?.replace(/[^/]*$/, ""), labels, `${image.from}, ${bytes(image.bytes)}`].filter(Boolean);
  return [el("bdi", { class: "name" }, titleOf(image)), ...lines.map((line) => el("bdi", { class: "quiet", title: line }, line))];
}
