// Takes back "Done". The image is replayed from history into its pool, where it gets a new place.

import { el } from "./parts.js";
import { replay } from "./replay.js";
import { titleOf } from "./selection.js";
import { button, refill } from "./widgets.js";

const REMEMBERED_MAX = 100;

/** @typedef {import("./selection.js").Image} Image */
/** @typedef {import("./selection.js").Selection} Selection */

/** @type {{ inbox: string, image: Image }[]} What this tab has finished, the latest first. */
let finished = [];

/** @param {Selection} selection */
const latest = ({ state }) => finished.find(({ inbox }) => inbox === state.inbox)?.image;

/**
 * @param {Selection} selection
 * @param {Image} image
 */
export function rememberDone({ state, retains }, image) {
  if (retains) finished = [{ inbox: state.inbox, image }, ...finished.slice(0, REMEMBERED_MAX - 1)];
}

/**
 * Puts back the image that was finished last, and returns it as it was.
 * @param {Selection} selection
 * @param {import("./keys.js").Rights} rights
 */
export async function undo(selection, rights) {
  const image = latest(selection);
  if (!image) throw new Error("There is nothing to undo.");
  // With this key, a second click or a second try puts back nothing more.
  const { replayed } = await replay(selection, rights, { to: selection.name, places: [image.place], key: `undo-${image.place}` });
  finished = finished.filter((entry) => entry.image !== image);
  if (!replayed) throw new Error(`${titleOf(image)} cannot be put back: it has left the history.`);
  return image;
}

/**
 * The button, and which image it means. `update` hides both if there is none.
 * @param {Selection} selection
 * @param {() => void} click
 * @returns {{ element: HTMLElement, update: () => void }}
 */
export function undoControl(selection, click) {
  const name = el("bdi");
  const element = el("p", { class: "undo" }, button("Undo", "z", click), el("span", {}, "Done: ", name));
  const update = () => {
    const image = latest(selection);
    element.hidden = !image;
    refill(name, image && titleOf(image));
  };
  update();
  return { element, update };
}
