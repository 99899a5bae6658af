// A person's lease on one image of a pool. Only one of two people gets it, and the other is told who has it.
//
// The viewer leases by place. Asking for the next image, as workers do, would ignore the filter and the order.

import { json } from "./parts.js";
import { reviewerName } from "./review-settings.js";
import { stageOf, titleOf } from "./selection.js";
import { randomId, refusal } from "./widgets.js";

/** Images that one request lists in the search for a free one. */
const CANDIDATES = 32;
/** The longest name of a worker. */
const NAME_MAX = 64;
/** After so long, an answer counts as lost. A body adds the time that it takes on a slow line. */
const ANSWER_MS = 15_000;
const BODY_BYTES_PER_MS_MIN = 10;

/** @typedef {import("./selection.js").Image} Image */
/** @typedef {import("./selection.js").Selection} Selection */
/** @typedef {import("./keys.js").Rights} Rights */
/** @typedef {import("./counterpart.js").Located} Located */

/** The image needs no decision any more: somebody else was first, or it has left while its `Hold` was in doubt. */
export class Taken extends Error {}

/** It has no lease until `take` or `decide`. A lease is renewed until it is given back, at the latest when the page ends. */
export class Hold {
  /** Its last decision got no answer. */
  isInDoubt = false;
  #lease = "";
  #renewing = 0;
  #isDeciding = false;
  #leave = () => void (this.#isDeciding || this.release());

  /**
   * @param {Selection} selection
   * @param {Rights} rights
   * @param {Image} image As the person sees it.
   */
  constructor(selection, rights, image) {
    this.selection = selection;
    this.rights = rights;
    this.image = image;
  }

  /** As far as the last renewal knows. */
  get isHeld() {
    return this.#lease !== "";
  }

  /** Leases the image, or confirms the lease. False if it is gone, leased by another, or was rejected or retried meanwhile. */
  async take() {
    if (this.isHeld && await this.#renew()) return true;
    const lease = this.#lease = randomId();
    const worker = reviewerName(this.rights).slice(0, NAME_MAX);
    const wish = { place: `${this.image.place}`, ...(worker && { worker }) };
    // The page may end before the answer comes.
    addEventListener("pagehide", this.#leave);
    const got = await changePool(this.selection, `leases/${lease}`, wish, { method: "PUT" }).catch(async (error) => {
      await this.release();
      throw error;
    });
    if (!got.image) this.#forget();
    else if (got.was_failed !== (stageOf(this.image) === "failed")) await this.release();
    if (!this.isHeld) return false;
    this.#renewing = window.setInterval(() => this.#renew().catch(() => undefined), got.lease_ms / 4);
    this.selection.signal.addEventListener("abort", this.#leave);
    return true;
  }

  /** Gives the image back as it was. If that fails, the lease runs out. */
  async release() {
    const lease = this.#lease;
    this.#forget();
    if (lease) await changePool(this.selection, `leases/${lease}/back`, { how: "untouched" }, { keepalive: true }).catch(() => undefined);
  }

  /**
   * Makes a change that ends the lease. If it fails, the image is as before, unless `isInDoubt`.
   * @param {(lease: string) => Promise<unknown>} change Returns 0 if the cluster has changed nothing.
   * @param {"received" | "failed" | "deleted"} state What the change makes of the image.
   * @returns {Promise<Located | undefined>} If the answer was lost: what shows that the change was made.
   */
  async decide(change, state) {
    const wasHeld = this.isHeld;
    this.#isDeciding = true;
    this.isInDoubt = false;
    try {
      // The cluster lets anybody finish a leased image, so a lease that has run out must be noticed here.
      if (!await this.take()) throw await this.taken();
      const located = await this.#make(change, state);
      this.#forget();
      return located;
    } catch (error) {
      if (!wasHeld || this.selection.signal.aborted) await this.release();
      if (error instanceof Taken || (refusal(error).status ?? 500) < 500) throw error;
      this.isInDoubt = true;
      throw new Error(`It is not known whether that worked; deciding again is safe. ${refusal(error).message}`);
    } finally {
      this.#isDeciding = false;
    }
  }

  async taken() {
    return new Taken(`Nothing was changed: ${await whoWasFirst(this.selection, this.image)}.`);
  }

  /**
   * Without an answer, it asks what has become of the image.
   * @param {(lease: string) => Promise<unknown>} change
   * @param {string} state
   */
  async #make(change, state) {
    const { selection, image } = this;
    try {
      if (await change(this.#lease) !== 0) return undefined;
    } catch (error) {
      if ((refusal(error).status ?? 500) < 500) throw error;
      const { located, at } = await whereIs(selection, image).catch(() => Promise.reject(error));
      const hasLeft = !at || !["waiting", "leased", stageOf(image)].includes(at.state);
      if (!hasLeft) throw error;
      if (at?.state === state && at.worker === reviewerName(this.rights).slice(0, NAME_MAX)) return located;
      this.isInDoubt = true;
      throw new Taken(`The answer was lost, but ${at?.worker ? deedAt(at, image) : `${titleOf(image)} has left the pool`}.`);
    }
    throw await this.taken();
  }

  async #renew() {
    const lease = this.#lease;
    // With `waits`, the pool's limit for a worker's attempt does not hurry a person.
    const { is_over: isOver } = await changePool(this.selection, `leases/${lease}/renew`, { waits: "true" });
    if (isOver && lease === this.#lease) this.#forget();
    return !isOver;
  }

  #forget() {
    this.#lease = "";
    clearInterval(this.#renewing);
    this.selection.signal.removeEventListener("abort", this.#leave);
    removeEventListener("pagehide", this.#leave);
  }
}

/**
 * Whether a reviewer may get an image. A failed or rejected one is decided, unless the filter asks for those.
 * @param {Selection} selection
 * @param {Image} image
 */
export const isFree = (selection, image) => stageOf(image) === (selection.filter.get("state") === "failed" ? "failed" : "");

/**
 * Leases the nearest free image past a place.
 * @param {Selection} selection
 * @param {Rights} rights
 * @param {number} place 0 for the ends.
 * @param {1 | -1} direction
 * @returns {Promise<Hold | undefined>}
 */
export async function holdNext(selection, rights, place, direction) {
  const undecided = selection.filter.has("state") ? selection : selection.withState("fresh,waiting");
  for (let past = place; ;) {
    const { images, hasMore } = await undecided.beside(past, direction, CANDIDATES);
    for (const image of images.filter((each) => isFree(selection, each))) {
      const hold = new Hold(selection, rights, image);
      if (await hold.take()) return hold;
    }
    const last = images.at(-1);
    if (!hasMore || !last) return undefined;
    past = last.place;
  }
}

/**
 * What somebody else has done with an image, such as "anna has set aside a.jpg".
 * @param {Selection} selection
 * @param {Image} image
 */
export async function whoWasFirst(selection, image) {
  return deedAt((await whereIs(selection, image).catch(() => undefined))?.at, image);
}

/**
 * What the cluster knows of an image, and its state in this inbox; neither if it is gone.
 * @param {Selection} selection
 * @param {Image} image
 */
async function whereIs({ name, state }, image) {
  const query = new URLSearchParams({ name, place: `${image.place}`, inbox: state.inbox });
  /** @type {{ images: Located[] }} */
  const { images: [located] } = await json(`v1/where?${query}`, { signal: AbortSignal.timeout(ANSWER_MS) });
  return { located, at: located?.receivers.find((each) => each.name === name && each.place === image.place) };
}

/**
 * @param {Located["receivers"][number] | undefined} at
 * @param {Image} image
 */
function deedAt(at, image) {
  const who = at?.worker || "somebody else";
  if (at?.state === "leased") return `${who} is working on ${titleOf(image)}`;
  if (at?.state === "failed") return `${who} has set aside ${titleOf(image)}`;
  return `${at?.state === "received" ? who : "somebody else"} has decided ${titleOf(image)}`;
}

/**
 * A request to the pool. It goes on when the user leaves the page.
 * @param {Selection} selection
 * @param {string} route
 * @param {Record<string, string> | string[][]} [parameters]
 * @param {RequestInit} [options]
 * @returns {Promise<{ images: number, image: Image | null, was_failed: boolean, lease_ms: number, is_over: boolean }>}
 */
export function changePool({ name, state }, route, parameters = {}, options = {}) {
  const query = new URLSearchParams(parameters);
  query.set("inbox", state.inbox);
  const bodyBytes = options.body instanceof Blob ? options.body.size : 0;
  const signal = AbortSignal.timeout(ANSWER_MS + Math.ceil(bodyBytes / BODY_BYTES_PER_MS_MIN));
  return json(`v1/pools/${encodeURIComponent(name)}/${route}?${query}`, { method: "POST", signal, ...options });
}
