// Fetches what an image looks like. The gateway shrinks pictures; a sealed one is opened here, since only the browser has its key.

import { ask, el } from "./parts.js";
import { hasKey, isSealed, unseal } from "./seals.js";
import { titleOf } from "./selection.js";
import { refusal } from "./widgets.js";

/** A browser has six connections to a gateway, and lists need some of them. */
const LOADS_MAX = 4;

let loads = 0;
/** @type {((value?: unknown) => void)[]} Those who wait until a load ends. */
const waiting = [];

/** @typedef {import("./selection.js").Image} Image */
/** @typedef {{ image: Image, element: HTMLElement }} Picture `image` has the details from inside a sealed one. */

/**
 * The file as its sender gave it. A sealed one is opened if this tab has the key.
 * @param {string} receiver
 * @param {Image} image
 * @param {AbortSignal} [signal]
 * @returns {Promise<Image & { blob: Blob }>}
 */
export async function original(receiver, image, signal) {
  const blob = await (await ask(`.${image.href}`, { signal })).blob();
  if (!isSealed(image) || !hasKey(receiver)) return { ...image, blob };
  const opened = await unseal(receiver, image, blob).catch((error) => {
    throw Object.assign(new Error(`it cannot be opened: ${error.message}`), { status: 422 });
  });
  return { ...image, ...opened };
}

/**
 * The picture, or a placeholder that says why there is none. Fails only if another try may succeed.
 * @param {string} receiver
 * @param {Image} image
 * @param {"small" | "large"} size
 * @param {AbortSignal} signal
 * @returns {Promise<Picture>}
 */
export async function pictureOf(receiver, image, size, signal) {
  if (image.is_damaged) return { image, element: placeholder("Lost", "no node has its bytes any more") };
  if (isSealed(image) && !hasKey(receiver)) return { image, element: placeholder("Sealed", "it needs the key file of its receiver") };
  while (loads >= LOADS_MAX && !signal.aborted) await new Promise((wake) => waiting.push(wake));
  signal.throwIfAborted();
  loads++;
  try {
    // Browsers show AVIF, but the gateway cannot decode it.
    if (isSealed(image) || /\.avif$/i.test(image.name) || image.content_type === "image/avif") {
      const { blob, ...inside } = await original(receiver, image, signal);
      return { image: inside, element: await decoded(blob, inside) ?? placeholder("No preview", "this browser cannot show it") };
    }
    // The gateway would finish it anyway. If this load gave up its turn, fast scrolling would pile up work there.
    const blob = await (await ask(`.${image.href.replace("?", `/thumbnail?size=${size}&`)}`)).blob();
    return { image, element: await decoded(blob, image) ?? placeholder("No preview", "this browser cannot show it") };
  } catch (error) {
    const { status, message } = refusal(error);
    if (!status || status >= 500) throw error;
    return { image, element: placeholder("No preview", message) };
  } finally {
    loads--;
    waiting.splice(0).forEach((wake) => wake());
  }
}

/**
 * An element that shows a file, unless the browser cannot.
 * @param {Blob} blob
 * @param {Image} image
 * @returns {Promise<HTMLImageElement | undefined>}
 */
export async function decoded(blob, image) {
  /** @type {HTMLImageElement} */
  const picture = el("img", { src: URL.createObjectURL(blob), alt: titleOf(image), draggable: "false" });
  const isShown = await new Promise((done) => {
    picture.onload = () => done(true);
    picture.onerror = () => done(false);
  });
  // The element keeps the bytes for as long as it exists.
  URL.revokeObjectURL(picture.src);
  return isShown ? picture : undefined;
}

/**
 * @param {string} word
 * @param {string} reason
 * @returns {HTMLElement}
 */
export function placeholder(word, reason) {
  return el("span", { class: "file" }, el("b", {}, word), el("span", {}, reason));
}
