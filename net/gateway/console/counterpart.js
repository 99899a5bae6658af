// What the viewer shows beside an image: the input of a result or output, or what was made of an input.

import { Pane } from "./pane.js";
import { el, json } from "./parts.js";
import { isPlaceholder, pictureOf } from "./pictures.js";
import { titleOf } from "./selection.js";

/** @typedef {import("./selection.js").Image} Image */
/**
 * @typedef {Omit<Image, "place" | "href"> & { id: string, record: number, input: number | null, results: number[], related: Located[],
 *   receivers: { name: string, place: number, state: string, worker: string, href: string | null }[] }} Located
 * @typedef {{ isInput: boolean, pane: Pane, caption: (Node | string)[] }} Counterpart
 */

/**
 * The image at a place with its input and results, as far as the cluster has them and the key may see them.
 * @param {import("./selection.js").Selection} selection
 * @param {number} place
 * @param {AbortSignal} signal
 * @returns {Promise<Located | undefined>}
 */
export async function locate({ name, state }, place, signal) {
  const query = new URLSearchParams({ name, place: `${place}`, inbox: state.inbox, seen: "1" });
  return (await json(`v1/where?${query}`, { signal })).images[0];
}

/**
 * Nothing unless there is something else to see: an image that was only sent on has the same bytes as its input.
 * @param {Located} own
 * @param {AbortSignal} signal
 * @param {(direction: 1 | -1) => void} onSwipe
 * @returns {Promise<Counterpart | undefined>}
 */
export async function counterpartOf(own, signal, onSwipe) {
  const others = own.related.filter(({ checksum, receivers }) => checksum !== own.checksum && receivers.some(({ href }) => href));
  // A worker's result comes after its further outputs.
  const other = others.find(({ record }) => record === own.input) ?? others.filter(({ record }) => own.results.includes(record)).at(-1);
  const at = other?.receivers.find(({ href }) => href);
  if (!other || !at?.href) return undefined;
  const image = { ...other, place: at.place, href: at.href };
  if (isPlaceholder((await pictureOf(at.name, image, "large", signal)).element)) return undefined;
  const isInput = other.record === own.input;
  const href = `#/inboxes/${encodeURIComponent(at.name)}/${at.place}${at.state === "received" ? "?state=received" : ""}`;
  const pane = new Pane(onSwipe);
  pane.show(at.name, image, signal);
  const caption = [isInput ? "Input: " : "Result: ", el("a", { href }, el("bdi", {}, titleOf(image)), ` in ${at.name}`)];
  return { isInput, pane, caption };
}
