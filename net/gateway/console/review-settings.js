// What the browser remembers for a reviewer: their name, and for each pool the receiver and the labels of the keys 1 to 9.

import { labelsOfLine } from "./details.js";
import { warn } from "./parts.js";
import { refusal } from "./widgets.js";

const KEYS_MAX = 9;

/** @typedef {import("./keys.js").Rights} Rights */

/**
 * The name of the key. Without one, what the person has typed; that may be nothing.
 * @param {Rights} rights
 */
export const reviewerName = (rights) => rights.name || (localStorage.getItem("reviewer") ?? "");

/** @param {string} name */
export const setReviewerName = (name) => localStorage.setItem("reviewer", name);

/**
 * A line's number is its key, so only blank lines at the end are dropped.
 * @param {string} text
 */
const linesOf = (text) => (text.trim() ? text.trimEnd().split("\n").map((line) => line.trim()) : []);

export class ReviewSettings {
  /** @param {string} pool */
  constructor(pool) {
    this.pool = pool;
  }

  /** Where images are sent on to. */
  get to() {
    return localStorage.getItem(`send-on:${this.pool}`) ?? "";
  }

  set to(receivers) {
    localStorage.setItem(`send-on:${this.pool}`, receivers);
  }

  /** The labels of each key, as typed; a key without labels has an empty line. Setting fails with the remedy. */
  get keys() {
    return linesOf(localStorage.getItem(`label-keys:${this.pool}`) ?? "");
  }

  set keys(given) {
    const lines = linesOf(given.join("\n"));
    if (lines.length > KEYS_MAX) throw new Error(`There are only the keys 1 to ${KEYS_MAX}: give fewer lines.`);
    lines.forEach(labelsOfLine);
    localStorage.setItem(`label-keys:${this.pool}`, lines.join("\n"));
  }

  /**
   * Takes over what a `link` carries.
   * @param {URLSearchParams} query
   */
  adopt(query) {
    try {
      if (query.has("key")) this.keys = query.getAll("key");
      if (query.has("to")) this.to = query.get("to") ?? "";
    } catch (error) {
      warn(`The keys of this link are not used. ${refusal(error).message}`);
    }
  }

  /**
   * An address that starts a review with these settings.
   * @param {import("./selection.js").Selection} selection
   */
  link(selection) {
    const query = new URLSearchParams([...(this.to ? [["to", this.to]] : []), ...this.keys.map((line) => ["key", line])]);
    return new URL([selection.reviewAt(0), `${query}`].filter(Boolean).join("&"), location.href).href;
  }
}
