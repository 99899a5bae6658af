// What the viewer shows beside an image: the input of a result, or the result of an input.

import { Pane } from "./pane.js";
import { el, json } from "./parts.js";
import { placeholder } from "./pictures.js";
import { titleOf } from "./selection.js";

/** @typedef {import("./selection.js").Image} Image */
/**
 * @typedef {Omit<Image, "place" | "href"> & { record: number, original: string, input: number | null, results: number[], related: Located[],
 *   receivers: { name: string, place: number, state: string, href: string | null }[] }} Located
 * @typedef {{ isInput: boolean, pane: Pane }} Counterpart
 */

/**
 * Nothing if the image has neither, or was only sent on.
 * @param {import("./selection.js").Selection} selection
 * @param {number} place
 * @param {AbortSignal} signal
 * @param {(direction: 1 | -1) => void} onSwipe
 * @returns {Promise<Counterpart & { caption: (Node | string)[] } | undefined>}
 */
export async function counterpartOf({ name, state }, place, signal, onSwipe) {
  const query = new URLSearchParams({ name, place: `${place}`, inbox: state.inbox, seen: "1" });
  /** @type {Located | undefined} */
  const own = (await json(`v1/where?${query}`, { signal })).images[0];
  if (!own) return undefined;
  const isInput = own.input !== null;
  const other = own.related.find(({ record }) => (isInput ? record === own.input : own.results.includes(record)));
  const at = other?.receivers.find(({ href }) => href);
  if (other?.original === own.original || (!isInput && !at)) return undefined;
  const pane = new Pane(onSwipe);
  if (!other || !at?.href) {
    pane.stage.show(placeholder("Not available", "it is not retained, or your key may not read its pool"));
    return { isInput, pane, caption: ["Input"] };
  }
  const image = { ...other, place: at.place, href: at.href };
  const href = `#/inboxes/${encodeURIComponent(at.name)}/${at.place}${at.state === "received" ? "?state=received" : ""}`;
  pane.show(at.name, image, signal);
  return { isInput, pane, caption: [isInput ? "Input: " : "Result: ", el("a", { href }, el("bdi", {}, titleOf(image)), ` in ${at.name}`)] };
}
