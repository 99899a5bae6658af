// Fetches what an image looks like. The gateway shrinks pictures; a sealed one is opened here, since only the browser has its key.

import { HEAD_BYTES, addBackground, maySuit, plain } from "./originals.js";
import { ask, el } from "./parts.js";
import { hasKey, isSealed, unseal } from "./seals.js";
import { titleOf } from "./selection.js";
import { refusal } from "./widgets.js";

/** A browser has six connections to a gateway, and lists need some of them. */
const LOADS_MAX = 4;
/** A file that is no picture is shown as text up to this length. */
const TEXT_BYTES_MAX = 65_536;

let loads = 0;
/** @type {((value?: unknown) => void)[]} Those who wait until a load ends. */
const waiting = [];

/** @typedef {import("./selection.js").Image} Image */
/**
 * @typedef {{ image: Image, element: HTMLElement, mayChange?: boolean }} Picture `image` has the details from inside a sealed one.
 *   `mayChange` marks a placeholder whose reason does not lie in the file.
 */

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
  if (image.is_erased) return { image, element: placeholder("Erased", "only its place is left") };
  if (image.is_damaged) return { image, element: placeholder("Lost", "no node has its bytes any more") };
  if (isSealed(image) && !hasKey(receiver)) return { image, element: placeholder("Sealed", "it needs the key file of its receiver") };
  while (loads >= LOADS_MAX && !signal.aborted) await new Promise((wake) => waiting.push(wake));
  signal.throwIfAborted();
  loads++;
  try {
    if (isShownWhole(image)) {
      // A sealed image is opened in the browser. So it is loaded whole, and a sealed PNG of 16 bits is not brightened.
      const { blob, ...inside } = await original(receiver, image, signal);
      return { image: inside, element: await decoded(blob, inside) ?? placeholder("No preview", "this browser cannot show it") };
    }
    // The gateway would finish it anyway. If this load gave up its turn, fast scrolling would pile up work there.
    const blob = await thumbnail(image, size);
    return { image, element: await decoded(blob, image) ?? placeholder("No preview", "this browser cannot show it") };
  } catch (error) {
    const { status, message } = refusal(error);
    if (!status || status >= 500) throw error;
    const text = status === 422 && size === "large" ? await asText(image, signal) : undefined;
    return { image, element: text ?? placeholder("No preview", message), mayChange: status !== 422 };
  } finally {
    loads--;
    waiting.splice(0).forEach((wake) => wake());
  }
}

/**
 * The picture with all its pixels, unless `pictureOf` gives those already.
 * @param {string} receiver
 * @param {Image} image
 * @param {AbortSignal} signal
 */
export async function sharpest(receiver, image, signal) {
  if (isShownWhole(image)) return undefined;
  const head = await ask(`.${image.href}`, { signal, cache: "no-store", headers: { Range: `bytes=0-${HEAD_BYTES - 1}` } });
  const file = maySuit(new Uint8Array(await head.arrayBuffer())) ? await plain((await original(receiver, image, signal)).blob) : undefined;
  const picture = file && await decoded(file, image);
  if (picture) addBackground(picture);
  return picture ?? decoded(await thumbnail(image, "full"), image);
}

/**
 * Browsers show AVIF, but the gateway cannot decode it.
 * @param {Image} image
 */
const isShownWhole = (image) => isSealed(image) || /\.avif$/i.test(image.name) || image.content_type === "image/avif";

/**
 * @param {Image} image
 * @param {"small" | "large" | "full"} size
 */
async function thumbnail({ href }, size) {
  return (await ask(`.${href.replace("?", `/thumbnail?size=${size}&`)}`)).blob();
}

/**
 * Many results are a verdict or some JSON.
 * @param {Image} image
 * @param {AbortSignal} signal
 * @returns {Promise<HTMLElement | undefined>}
 */
async function asText(image, signal) {
  if (image.bytes > TEXT_BYTES_MAX || isSealed(image)) return undefined;
  const text = await (await ask(`.${image.href}`, { signal })).text();
  if (!text.trim() || /[\0\ufffd]/.test(text)) return undefined;
  // It scrolls, where a picture would zoom.
  const keep = (/** @type {Event} */ event) => event.stopPropagation();
  return el("pre", { tabindex: 0, wheel: keep, touchmove: keep, pointerdown: keep, dblclick: keep }, text);
}

/**
 * An element that shows a file, unless the browser cannot.
 * @param {Blob} blob
 * @param {Image} image
 * @returns {Promise<HTMLImageElement | undefined>}
 */
async function decoded(blob, image) {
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

/** @param {HTMLElement} element */
export const isPlaceholder = (element) => element.classList.contains("file");
