// The images of one inbox that a filter admits, in one order. All of that is in the address, so that going back restores it.

import { mayReceiveFrom } from "./keys.js";
import { json } from "./parts.js";

/** Parameters of the address. The gateway's search has them too, but for `origin`. */
const FILTERS = ["origin", "from", "path", "label", "state"];
/** Those that only history has. */
const TIMES = ["since", "until"];
const LIMIT_MAX = 256;
/** Requests for one count. Each counts some thousand images. */
const COUNTS_MAX = 16;

/**
 * @typedef {{ path?: string | null, modified?: string | number | null, content_type?: string | null, labels?: Record<string, string> }} Details
 * @typedef {Details & { place: number, from: string, name: string, bytes: number, accepted_ms: number, is_damaged: boolean, href: string,
 *   checksum: string, proof: string, origin?: string | null, is_erased?: boolean, state?: string, since_ms?: number | null,
 *   worker?: string | null, work?: { stage: string, attempts: number, reason: string, worker?: string | null } }} Image
 * @typedef {{ waiting: number, bytes: number, erased?: number, erased_bytes?: number }} Amounts
 * @typedef {Amounts & { inbox: string, last_place: number, is_sealed: boolean,
 *   pool: { fresh: number, leased: number, waiting: number, failed: number, order?: import("./receivers.js").Order } | null,
 *   images: Image[], next_past: number | null }} Findings
 * @typedef {{ images: number, bytes: number, oldest_ms: number | null, retention: { for_ms: number | null, bytes: number | null } | null }} Retained
 * @typedef {{ retained: Retained, images: Image[], next_past: number | null, count: number }} History
 */

export class Selection {
  #address = location.hash;
  /** @type {History | undefined} As `state`, with its history. `open` sets it. */
  history;
  /** @type {number | null | undefined} How long the cluster retains, once an inbox without a retention of its own has asked. */
  #defaultForMs;
  /** The most that the history holds; 0 if it retains nothing. */
  #retainedBytesMax = 0;
  /** Whether the key may do more than look. */
  mayChange = false;

  /**
   * Asks for the inbox.
   * @param {string} name
   * @param {URLSearchParams} query
   * @param {AbortSignal} signal
   * @param {import("./keys.js").Rights} rights
   */
  static async open(name, query, signal, rights) {
    const selection = new Selection(name, query, signal, await json(`v1/inboxes/${encodeURIComponent(name)}/search?limit=1`, { signal }));
    selection.mayChange = mayReceiveFrom(rights, name);
    await selection.#refreshHistory();
    return selection;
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
    this.isHistory = query.get("state") === "received";
    const keys = this.isHistory ? [...FILTERS, ...TIMES] : FILTERS;
    this.filter = new URLSearchParams([...query].filter(([key, value]) => keys.includes(key) && value));
    // A pool is a queue of work. In other inboxes, people look for what has just come.
    this.isNewestFirst = (query.get("order") ?? (state.pool && !this.isHistory ? "oldest" : "newest")) === "newest";
  }

  get isReviewable() {
    return this.mayChange && Boolean(this.state.pool) && !this.isHistory;
  }

  /** Whether what is received now enters the history. */
  get retains() {
    return this.#retainedBytesMax > 0;
  }

  /**
   * Whether the history has room for all of these.
   * @param {Image[]} images
   */
  wouldRetain(images) {
    return this.retains && images.reduce((sum, image) => sum + image.bytes, 0) <= this.#retainedBytesMax;
  }

  /** The filter, as the routes of history spell it. */
  get historyFilter() {
    const filter = new URLSearchParams([...this.filter].map(([key, value]) => [key === "from" ? "sender" : key, value]));
    if (filter.get("state") === "fresh,waiting") filter.set("state", "waiting");
    // People type a part of a path, and these routes match whole names.
    const path = filter.get("path");
    if (path && !path.includes("*")) filter.set("path", `*${path}*`);
    filter.sort();
    return filter;
  }

  /** How many images there are, unless a filter hides some. */
  get total() {
    if (this.filter.size > Number(this.isHistory)) return undefined;
    return this.isHistory ? this.history?.retained.images : loadOf(this.state).images;
  }

  /** It changes when images leave, or get another state. */
  get signature() {
    const { last_place: last, waiting, erased, pool } = this.state;
    const { images, oldest_ms: oldest } = this.history?.retained ?? {};
    return [last - waiting, erased, ...(this.isHistory ? [images, oldest] : [pool?.leased, pool?.waiting, pool?.failed])].join();
  }

  /**
   * The same filter and order, for images in another state.
   * @param {string} state
   */
  withState(state) {
    const query = this.#query();
    query.set("state", state);
    return Object.assign(new Selection(this.name, query, this.signal, this.state), { history: this.history, mayChange: this.mayChange });
  }

  /** Brings `state` and `history` up to date. */
  async refresh() {
    [this.state] = await Promise.all([this.#search([["limit", "1"]]), this.#refreshHistory()]);
  }

  async #refreshHistory() {
    this.history = await this.#find([["limit", "1"]]);
    const own = this.history.retained.retention;
    if (!own && this.#defaultForMs === undefined) this.#defaultForMs = (await json("v1/retention", { signal: this.signal })).default_for_ms;
    const retention = own ?? { for_ms: this.#defaultForMs, bytes: null };
    this.#retainedBytesMax = retention.for_ms === 0 ? 0 : retention.bytes ?? Infinity;
  }

  /**
   * Images that follow a place in this order, or precede it, the nearest first.
   * @param {number} place 0 for the ends.
   * @param {1 | -1} direction
   * @param {number} most
   */
  beside(place, direction, most) {
    // Only the routes of history know origins and patterns.
    const needsHistory = this.filter.has("origin") || this.filter.get("path")?.includes("*");
    return this.#collect(place, this.#orderOf(direction), most, this.isHistory || needsHistory ? this.#listedFilter() : undefined);
  }

  /**
   * The images from one place to another, both included, beginning at the first.
   * @param {number} start
   * @param {number} end
   * @param {number} most
   */
  async between(start, end, most) {
    const sign = start <= end ? 1 : -1;
    const direction = this.isNewestFirst === sign < 0 ? 1 : -1;
    /** @type {Image[]} */
    const images = [];
    for (let past = start - sign; images.length <= most;) {
      const page = await this.beside(past, direction, Math.min(LIMIT_MAX, sign * (end - past)));
      images.push(...page.images.filter(({ place }) => sign * (end - place) >= 0));
      past = page.images.at(-1)?.place ?? end;
      if (!page.hasMore || sign * (end - past) <= 0) break;
    }
    return { images: images.slice(0, most), hasMore: images.length > most };
  }

  /**
   * How many images `beside` would find, as far as they are counted.
   * @param {number} place
   * @param {1 | -1} direction
   */
  async countBeside(place, direction) {
    const filter = this.#listedFilter();
    let count = 0;
    /** @type {number | null} */
    let past = place;
    for (let asked = 0; past !== null && asked < COUNTS_MAX; asked++) {
      /** @type {string[][]} */
      const range = [["order", this.#orderOf(direction)], ["past", `${past}`]];
      const found = await this.#find([...filter, ...range, ["count", "true"]]);
      count += found.count;
      past = found.next_past;
    }
    return { count, hasMore: past !== null };
  }

  /** The newest image. Unless the filter names a state, also a received one: a quick receiver leaves no other. */
  async newest() {
    return (await this.#collect(0, "newest", 1, this.historyFilter)).images[0];
  }

  /**
   * The image that has just been put back. Unless it was rejected, it has a new place.
   * @param {Image} image
   */
  async returned({ place, checksum, name }) {
    /** @type {History} */
    const { images } = await this.#get("history", [["order", "newest"], ["limit", "64"]]);
    const same = await this.at(place);
    if (same && same.state !== "received") return same;
    return images.find((image) => image.place > place && image.origin && image.checksum === checksum && image.name === name);
  }

  /**
   * @param {number} place
   * @param {string} order
   * @param {number} most
   * @param {URLSearchParams} [historyFilter] To ask the routes of history instead of the search.
   */
  async #collect(place, order, most, historyFilter) {
    /** @type {Image[]} */
    const images = [];
    /** @type {number | null} */
    let past = place;
    while (past !== null && images.length < most) {
      const limit = Math.min(LIMIT_MAX, most - images.length);
      /** @type {string[][]} */
      const range = [["order", order], ["past", `${past}`], ["limit", `${limit}`]];
      const found = await (historyFilter ? this.#find([...historyFilter, ...range]) : this.#search([...this.filter, ...range]));
      images.push(...found.images);
      past = found.next_past;
    }
    return { images, hasMore: past !== null };
  }

  /**
   * The image at a place, waiting or retained, whatever the filter says.
   * @param {number} place
   */
  async at(place) {
    const range = [["past", `${Math.max(0, place - 1)}`], ["limit", "1"]];
    const { images } = await this.#find(range);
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

  /** @param {number} place 0 for the first image that is free. */
  reviewAt(place) {
    return `${this.viewerAt(place)}&review`;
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

  /** @param {1 | -1} direction */
  #orderOf(direction) {
    return this.isNewestFirst === direction > 0 ? "newest" : "oldest";
  }

  /** As `historyFilter`, but received images fit only if the filter asks for them. */
  #listedFilter() {
    const filter = this.historyFilter;
    if (!filter.has("state")) filter.set("state", "waiting,leased,failed");
    return filter;
  }

  #query() {
    return new URLSearchParams([["order", this.isNewestFirst ? "newest" : "oldest"], ...this.filter]);
  }

  /**
   * @param {string[][]} parameters
   * @returns {Promise<Findings>}
   */
  #search(parameters) {
    return this.#get("search", parameters);
  }

  /**
   * With `seen`, the node answers from what it knows, which costs no record.
   * @param {string[][]} parameters
   * @returns {Promise<History>}
   */
  #find(parameters) {
    return this.#get("history", [...parameters, ["seen", "1"]]);
  }

  /**
   * @param {string} route
   * @param {string[][]} parameters
   */
  #get(route, parameters) {
    const query = new URLSearchParams([...parameters, ["inbox", this.state.inbox]]);
    return json(`v1/inboxes/${encodeURIComponent(this.name)}/${route}?${query}`, { signal: this.signal });
  }
}

/**
 * What waits in an inbox, without the places that erased images and withdrawn verdicts keep.
 * @param {Amounts} inbox
 */
export const loadOf = ({ waiting, bytes, erased = 0, erased_bytes: erasedBytes = 0 }) => ({ images: waiting - erased, bytes: bytes - erasedBytes });

/**
 * What people are told about an image; empty if it simply waits.
 * @param {Image} image
 */
export function stageOf({ work, state }) {
  if (state === "received") return state;
  if (work?.stage === "leased") return "in work";
  return work?.stage === "failed" ? "failed" : "";
}

/**
 * Why an image's last attempt failed. A rejection that was undone or retried no longer holds.
 * @param {Image} image
 */
export function reasonOf({ work }) {
  return work?.stage !== "failed" && work?.reason.startsWith("rejected") ? undefined : work?.reason.replace(/^rejected(?= by |:|$)/, "set aside") || undefined;
}

/**
 * Who has an image or has decided it, such as `["Finished by", "anna"]`, if that is known.
 * @param {Image} image
 * @returns {[string, string] | undefined}
 */
export function handlerOf(image) {
  const name = image.worker;
  const failure = image.work?.reason.startsWith("rejected") ? "Set aside by" : "Last tried by";
  const role = { "received": "Finished by", "in work": "Held by", "failed": failure, "": "" }[stageOf(image)];
  return name && role ? [role, name] : undefined;
}

/** @param {Image} image */
export const titleOf = (image) => image.name || `image ${image.place}`;
