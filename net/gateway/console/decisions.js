// What a person can decide about an image. Each function says what has become of it, or nothing if the person thought again.
//
// A decision in a pool first leases the image by its place. Only one of two people gets it, and the other is told. Looking takes no
// lease: it would keep the image from workers, and a closed tab would count as a failed attempt.

import { count, json } from "./parts.js";
import { original } from "./pictures.js";
import { hasKey, isSealed, resealFor } from "./seals.js";
import { stageOf, titleOf } from "./selection.js";
import { rememberDone } from "./undo.js";
import { agrees, randomId, refusal } from "./widgets.js";

/** @typedef {import("./selection.js").Image} Image */
/** @typedef {import("./selection.js").Selection} Selection */
/** @typedef {Promise<string | undefined>} Outcome */

/** Places in one request. */
const PLACES_MAX = 256;
const TAKEN = "Nothing was changed: somebody else has decided this image, or is working on it.";

/**
 * @param {Selection} selection
 * @param {Image} image
 * @returns {Outcome}
 */
export async function done(selection, image) {
  if (!await mayOverrule(image)) return undefined;
  return holding(selection, image, async () => {
    const { images } = await change(selection, `images/${image.place}/done`, { proof: image.proof });
    if (images) rememberDone(selection, image);
    return images ? `${titleOf(image)} is done.` : TAKEN;
  });
}

/**
 * @param {Selection} selection
 * @param {Image} image
 * @param {string} reason
 * @returns {Outcome}
 */
export function reject(selection, image, reason) {
  return holding(selection, image, async (lease) => {
    const { images } = await change(selection, `leases/${lease}/back`, { how: "rejected", reason });
    return images ? `${titleOf(image)} is rejected.` : TAKEN;
  });
}

/**
 * Sends the image as its own result, which finishes it in the same commit. Its bytes move only if they need another seal.
 * @param {Selection} selection
 * @param {Image} image
 * @param {{ from: string, to: string }} address
 * @returns {Outcome}
 */
export async function sendOn(selection, image, address) {
  const keepsSeal = isSealed(image) && selection.hasHistory && await haveOneKey(`${selection.name},${address.to}`);
  if (isSealed(image) && !keepsSeal && !hasKey(selection.name)) throw new Error("a sealed image must be opened to be sent on: choose its key file first");
  if (!await mayOverrule(image)) return undefined;
  const body = keepsSeal ? undefined : await resealFor(address.to, isSealed(image), () => original(selection.name, image));
  return holding(selection, image, async () => {
    const [route, more] = body ? ["result", { file_name: body.name }] : ["forward", {}];
    await change(selection, `images/${image.place}/${route}`, { ...address, ...more }, { body: body?.slice() });
    return `${titleOf(image)} is sent on to ${address.to}.`;
  });
}

/**
 * @param {Selection} selection
 * @param {Image} image
 * @returns {Outcome}
 */
export async function retry(selection, image) {
  return (await change(selection, `images/${image.place}/retry`)).images ? `${titleOf(image)} waits again.` : TAKEN;
}

/**
 * Retries failed images, and returns how many of them still were.
 * @param {Selection} selection
 * @param {number[]} places
 */
export async function retryAll(selection, places) {
  let retried = 0;
  for (let at = 0; at < places.length; at += PLACES_MAX) {
    retried += (await change(selection, "retry", { places: places.slice(at, at + PLACES_MAX).join() })).images;
  }
  return retried;
}

/**
 * @param {Selection} selection
 * @param {Image} image
 * @returns {Outcome}
 */
export async function discard(selection, image) {
  if (!await agrees(`Delete ${titleOf(image)}?`, `It is removed from “${selection.name}” for good.`, "Delete")) return undefined;
  return holding(selection, image, async (lease) => {
    const { images } = await change(selection, `images/${image.place}`, { lease }, { method: "DELETE" });
    return images ? `${titleOf(image)} is deleted.` : TAKEN;
  });
}

/**
 * Acknowledges an image of an ordered inbox, and all before it.
 * @param {Selection} selection
 * @param {Image} image
 * @returns {Outcome}
 */
export async function receivedUpTo(selection, image) {
  await selection.refresh();
  const { name, state } = selection;
  const older = image.place - (state.last_place - state.waiting) - 1;
  if (older < 0) return TAKEN;
  const which = older ? `${titleOf(image)} and the ${older === 1 ? "image" : `${count(older)} images`} before it` : titleOf(image);
  const hidden = older && selection.filter.size ? " That includes those which the filter hides." : "";
  const fate = selection.retains ? `moves to the history of “${name}”` : `is removed from “${name}” for good`;
  if (!await agrees(`Mark ${which} as received?`, `What is received ${fate}.${hidden}`, "Mark as received")) return undefined;
  const query = new URLSearchParams({ inbox: state.inbox, proof: image.proof });
  await json(`v1/inboxes/${encodeURIComponent(name)}/ack?${query}`, { method: "POST", body: JSON.stringify({ upto: image.place }) });
  return `Received: ${which}.`;
}

/** @param {string} to Receivers, separated by commas. */
async function haveOneKey(to) {
  /** @type {{ keys: { key: string | null }[] }} */
  const { keys } = await json(`v1/keys?${new URLSearchParams({ to })}`);
  return keys.every(({ key }) => key !== null && key === keys[0]?.key);
}

/** @param {Image} image */
async function mayOverrule(image) {
  return stageOf(image) !== "failed" || agrees(`${titleOf(image)} has failed. Overrule that?`, image.work?.reason ?? "", "Overrule");
}

/**
 * Leases an image while `decide` runs. If that fails, the image is as before.
 * @param {Selection} selection
 * @param {Image} image
 * @param {(lease: string) => Promise<string>} decide
 * @returns {Outcome}
 */
async function holding(selection, image, decide) {
  const lease = randomId();
  const giveBack = () => change(selection, `leases/${lease}/back`, { how: "untouched" }).catch(() => undefined);
  let renewing = 0;
  try {
    const got = await change(selection, `leases/${lease}`, { place: `${image.place}` }, { method: "PUT" });
    if (!got.image) return TAKEN;
    if (got.was_failed !== (stageOf(image) === "failed")) {
      await giveBack();
      return TAKEN;
    }
    renewing = window.setInterval(() => change(selection, `leases/${lease}/renew`).catch(() => undefined), got.lease_ms / 4);
    return await decide(lease);
  } catch (error) {
    await giveBack();
    if ((refusal(error).status ?? 500) < 500) throw error;
    throw new Error(`It is not known whether that worked; deciding again is safe. ${refusal(error).message}`);
  } finally {
    clearInterval(renewing);
  }
}

/**
 * It goes on when the user leaves the page.
 * @param {Selection} selection
 * @param {string} route
 * @param {Record<string, string | undefined>} [parameters]
 * @param {RequestInit} [options]
 * @returns {Promise<{ images: number, image: Image | null, was_failed: boolean, lease_ms: number }>}
 */
function change({ name, state }, route, parameters = {}, options = {}) {
  const query = new URLSearchParams({ ...parameters, inbox: state.inbox });
  return json(`v1/pools/${encodeURIComponent(name)}/${route}?${query}`, { method: "POST", ...options });
}
