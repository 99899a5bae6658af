// The images of one inbox that a filter admits, in one order. All of that is in the address, so that going back restores it.

import { json } from "./parts.js";

/** Parameters of the address that the gateway's search has, too. */
export const FILTERS = ["from", "path", "label", "state"];
const LIMIT_MAX = 256;

/**
 * @typedef {{ path?: string | null, modified?: string | number | null, content_type?: string | null, labels?: Record<string, string> }} Details
 * @typedef {Details & { place: number, from: string, name: string, bytes: number, accepted_ms: number, is_damaged: boolean, href: string,
 *   work?: { stage: string, attempts: number, reason: string } }} Image
 * @typedef {{ inbox: string, waiting: number, bytes: number, last_place: number, is_sealed: boolean,
 *   pool: { fresh: number, leased: number, waiting: number, failed: number } | null, images: Image[], next_past: number | null }} Findings
 */

export class Selection {
  #address = location.hash;

  /**
   * Asks for the inbox.
   * @param {string} name
   * @param {URLSearchParams} query
   * @param {AbortSignal} signal
   */
  static async open(name, query, signal) {
    return new Selection(name, query, signal, await json(`v1/inboxes/${encodeURIComponent(name)}/search?limit=1`, { signal }));
  }

  /**
   * @param {string} name
   * @param {URLSearchParams} query
   * @param {AbortSignal} signal
   * @param {Findings} state
   */
  constructor(name, query, signal, state) {
    this.name = name;
    this.signal = signal;
    /** The whole inbox when it was last asked, with its oldest image. */
    this.state = state;
    this.filter = new URLSearchParams([...query].filter(([key, value]) => FILTERS.includes(key) && value));
    // A pool is a queue of work. In other inboxes, people look for what has just come.
    this.isNewestFirst = (query.get("order") ?? (state.pool ? "oldest" : "newest")) === "newest";
  }

  /** Brings `state` up to date. */
  async refresh() {
    this.state = await this.#search([["limit", "1"]]);
  }

  /**
   * Images that follow a place in this order, or precede it, the nearest first.
   * @param {number} place 0 for the ends.
   * @param {1 | -1} direction
   * @param {number} most
   */
  async beside(place, direction, most) {
    const order = this.isNewestFirst === direction > 0 ? "newest" : "oldest";
    /** @type {Image[]} */
    const images = [];
    /** @type {number | null} */
    let past = place;
    while (past !== null && images.length < most) {
      const limit = Math.min(LIMIT_MAX, most - images.length);
      const found = await this.#search([...this.filter, ["order", order], ["past", `${past}`], ["limit", `${limit}`]]);
      images.push(...found.images);
      past = found.next_past;
    }
    return { images, hasMore: past !== null };
  }

  /**
   * The image at a place, whatever the filter says.
   * @param {number} place
   */
  async at(place) {
    const { images } = await this.#search([["past", `${Math.max(0, place - 1)}`], ["limit", "1"]]);
    return images.find((image) => image.place === place);
  }

  /**
   * The address of the gallery, scrolled to a place.
   * @param {number} place 0 for its top.
   */
  galleryAt(place) {
    return `#/inboxes/${encodeURIComponent(this.name)}?${this.#query()}${place ? `&at=${place}` : ""}`;
  }

  /** @param {number} place */
  viewerAt(place) {
    return `#/inboxes/${encodeURIComponent(this.name)}/${place}?${this.#query()}`;
  }

  /**
   * Replaces the page's address, unless the user has just left it: its signal ends only a moment later.
   * @param {string} address
   */
  rewrite(address) {
    if (this.signal.aborted || location.hash !== this.#address) return;
    if (address !== this.#address) history.replaceState(null, "", address);
    this.#address = location.hash;
  }

  #query() {
    return new URLSearchParams([["order", this.isNewestFirst ? "newest" : "oldest"], ...this.filter]);
  }

  /**
   * @param {string[][]} parameters
   * @returns {Promise<Findings>}
   */
  #search(parameters) {
    const query = new URLSearchParams([...parameters, ["inbox", this.state.inbox]]);
    return json(`v1/inboxes/${encodeURIComponent(this.name)}/search?${query}`, { signal: this.signal });
  }
}

/**
 * What people are told about an image of a pool; empty if it simply waits.
 * @param {Image} image
 */
export function stageOf({ work }) {
  if (work?.stage === "leased") return "in work";
  return work?.stage === "failed" ? "failed" : "";
}

/** @param {Image} image */
export const titleOf = (image) => image.name || `image ${image.place}`;
