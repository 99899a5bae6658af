// The tiles of a gallery. Each fetches its picture when it comes into view.

import { bytes, clusterNow, el } from "./parts.js";
import { pictureOf, placeholder } from "./pictures.js";
import { handlerOf, reasonOf, stageOf, titleOf } from "./selection.js";
import { persist, refill } from "./widgets.js";

/** @typedef {import("./selection.js").Image} Image */
/**
 * @typedef {{ element: HTMLElement, image: Image, frame: HTMLElement, caption: HTMLElement, badge: HTMLElement, reason: HTMLElement,
 *   handler: HTMLElement, box: HTMLElement, loading?: AbortController }} Tile
 */

export class Tiles {
  /** @type {Map<Element, Tile>} Those without a picture. */
  #blank = new Map();
  #observer = new IntersectionObserver((changes) => this.#onSeen(changes), { rootMargin: "80px" });

  /**
   * @param {import("./selection.js").Selection} selection
   * @param {import("./picks.js").Picks} picks
   */
  constructor(selection, picks) {
    this.selection = selection;
    this.picks = picks;
    selection.signal.addEventListener("abort", () => [...this.#blank.values()].forEach((tile) => this.forget(tile)));
  }

  /**
   * @param {Image} image
   * @returns {Tile}
   */
  make(image) {
    const [frame, badge] = [el("span", { class: "frame" }), el("span")];
    const caption = el("span", { class: "caption" }, ...captionOf(image));
    const reason = el("bdi", { class: "reason bad" });
    const handler = el("bdi", { class: "handler" });
    const box = this.picks.box(image);
    const link = el("a", { href: this.selection.viewerAt(image.place) }, frame, caption, handler, reason, badge);
    const tile = { element: el("li", { "data-place": image.place }, link, box), image, frame, caption, badge, reason, handler, box };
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
  update({ badge, reason, handler, box }, image) {
    const stage = this.selection.isHistory ? "" : stageOf(image);
    this.picks.admit(box, image);
    const by = handlerOf(image);
    // The reason of a failure names its author.
    refill(handler, by && stage !== "failed" ? by.join(" ") : undefined);
    refill(reason, reasonOf(image));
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
      void persist(signal, () => this.#load(tile, signal));
    }
  }

  /**
   * @param {Tile} tile
   * @param {AbortSignal} signal
   */
  async #load(tile, signal) {
    const picture = await pictureOf(this.selection.name, tile.image, "small", signal).catch((error) => {
      if (!signal.aborted) tile.frame.replaceChildren(placeholder("Trying again", error.message));
    });
    if (!picture) return false;
    // The caption names it.
    if (picture.element instanceof HTMLImageElement) picture.element.alt = "";
    tile.frame.replaceChildren(picture.element);
    tile.caption.replaceChildren(...captionOf(picture.image));
    if (!picture.mayChange) this.forget(tile);
    return !picture.mayChange;
  }
}

/**
 * @param {Image} image
 * @returns {HTMLElement[]}
 */
function captionOf(image) {
  const labels = Object.entries(image.labels ?? {}).filter(([key]) => key !== "input").map((label) => el("bdi", {}, label.join("=")));
  // The tile also names who has finished the image, and that person has not given these.
  const isFinished = stageOf(image) === "received" && handlerOf(image);
  const heading = labels.length && isFinished ? el("span", { class: "quiet" }, "Arrived with") : undefined;
  const sender = image.origin && image.origin !== image.from ? `${image.origin} via ${image.from}` : image.from;
  const lines = [image.path?.replace(/[^/]*$/, ""), `${sender}, ${bytes(image.bytes)}`].filter(Boolean);
  return [
    el("bdi", { class: "name" }, titleOf(image)),
    el("time", { class: "quiet", datetime: new Date(image.accepted_ms).toISOString() }, shortTime(image.accepted_ms)),
    ...lines.map((line) => el("bdi", { class: "quiet", title: line }, line)),
    el("span", { class: "labels" }, heading, ...labels),
  ];
}

/**
 * To the second, but without this year.
 * @param {number} ms
 */
function shortTime(ms) {
  const year = new Date(ms).getFullYear() === new Date(clusterNow()).getFullYear() ? undefined : "numeric";
  return new Date(ms).toLocaleString(undefined, { year, month: "short", day: "numeric", hour: "numeric", minute: "2-digit", second: "2-digit" });
}
