// What a person can decide about an image. Each function says what has become of it, or nothing if the person thought again. It
// throws `Taken` if somebody else was first.
//
// A decision first renews its lease, since anybody who may receive from the pool can finish a leased image. Deciding many images
// repeats the single decision, which needs no further endpoint.

import { checkLabels } from "./details.js";
import { changePool } from "./hold.js";
import { senderName } from "./keys.js";
import { count, json } from "./parts.js";
import { original } from "./pictures.js";
import { reviewerName } from "./review-settings.js";
import { hasKey, isSealed, resealFor } from "./seals.js";
import { reasonOf, stageOf, titleOf } from "./selection.js";
import { ofFinished, ofRejected } from "./taking-back.js";
import { agrees, counted } from "./widgets.js";

/** @typedef {import("./hold.js").Hold} Hold */
/** @typedef {import("./selection.js").Image} Image */
/** @typedef {import("./selection.js").Selection} Selection */
/** @typedef {Promise<{ text: string, kind: string, takeBack: import("./taking-back.js").TakeBack } | undefined>} Outcome */

/** Places in one request. */
const PLACES_MAX = 256;
export const RETRY_IS_FINAL = "a retry is final, but you can set the image aside";

/**
 * @param {Hold} hold
 * @returns {Outcome}
 */
export async function done(hold) {
  const { selection, image } = hold;
  await hold.decide(async () => (await changePool(selection, `images/${image.place}/done`, { proof: image.proof })).images, "received");
  return { text: `${titleOf(image)} is done.`, kind: "Done", takeBack: ofFinished(hold) };
}

/**
 * @param {Hold} hold
 * @param {string} text
 * @returns {Outcome}
 */
export async function reject(hold, text) {
  const name = reviewerName(hold.rights);
  // The image stays in the pool as failed, and programs see the reason `rejected by NAME: TEXT`.
  const reason = [`rejected${name && ` by ${name}`}`, text].filter(Boolean).join(": ");
  await hold.decide(async (lease) => (await changePool(hold.selection, `leases/${lease}/back`, { how: "rejected", reason })).images, "failed");
  return { text: `${titleOf(hold.image)} is set aside.`, kind: "Set aside", takeBack: ofRejected(hold, reason) };
}

/**
 * Sends the image as its own result, which finishes it in the same commit. Its bytes move only if they need another seal, or
 * labels inside theirs.
 * @param {Hold} hold
 * @param {string} to
 * @param {Record<string, string>} labels They replace those of the image with the same keys.
 * @returns {Outcome}
 */
export async function sendOn(hold, to, labels) {
  const { selection, rights, image } = hold;
  const pairs = Object.entries(labels).map((label) => label.join("="));
  const keepsSeal = isSealed(image) && !pairs.length && await haveOneKey(`${selection.name},${to}`);
  if (isSealed(image) && !keepsSeal && !hasKey(selection.name)) throw new Error("a sealed image must be opened to be sent on: choose its key file first");
  const body = keepsSeal ? undefined : await resealFor(to, isSealed(image), async () => {
    const file = await original(selection.name, image);
    const all = { ...file.labels, ...labels };
    if (pairs.length) checkLabels(Object.entries(all));
    return { ...file, labels: all };
  });
  // Without a client's key, the name typed into "Your name" becomes the sender of the results.
  const reviewer = senderName(rights, reviewerName(rights) || "console");
  const address = [["from", reviewer], ["to", to]];
  // A gateway that would drop the labels refuses the longer route.
  const forward = pairs.length ? "forward/described" : "forward";
  let result = "";
  const located = await hold.decide(async () => {
    const receipt = await (body
      ? changePool(selection, `images/${image.place}/result`, [...address, ["file_name", body.name]], { body: body.slice() })
      : changePool(selection, `images/${image.place}/${forward}`, [...address, ...pairs.map((pair) => ["label", pair])]));
    result = String(receipt.image);
  }, "received");
  result ||= located?.related.find(({ record, from }) => located.results.includes(record) && from === reviewer)?.id ?? "";
  const text = `${titleOf(image)} is sent on to ${to}${pairs.length ? ` with ${pairs.join(", ")}` : ""}.`;
  return { text, kind: "Sent on", takeBack: result ? ofFinished(hold, { reviewer, result }) : "its receipt was lost, so replay it from the history" };
}

/**
 * @param {Hold} hold
 * @returns {Outcome}
 */
export async function retry(hold) {
  await hold.release();
  if (!await retryAll(hold.selection, [hold.image.place])) throw await hold.taken();
  return { text: `${titleOf(hold.image)} waits again.`, kind: "Retried", takeBack: RETRY_IS_FINAL };
}

/**
 * Retries failed images, and returns how many of them still were.
 * @param {Selection} selection
 * @param {number[]} places
 */
export async function retryAll(selection, places) {
  let retried = 0;
  for (let at = 0; at < places.length; at += PLACES_MAX) {
    retried += (await changePool(selection, "retry", { places: places.slice(at, at + PLACES_MAX).join() })).images;
  }
  return retried;
}

/**
 * @param {Hold} hold
 * @returns {Outcome}
 */
export async function discard(hold) {
  const { selection, image } = hold;
  if (!await agrees(`Delete ${titleOf(image)}?`, `It is removed from “${selection.name}” for good.`, "Delete")) return undefined;
  await hold.decide(async (lease) => (await changePool(selection, `images/${image.place}`, { lease, proof: image.proof }, { method: "DELETE" })).images, "deleted");
  return { text: `${titleOf(image)} is deleted.`, kind: "Deleted", takeBack: "it is deleted for good" };
}

/**
 * Acknowledges an image of an ordered inbox, and all before it. That takes no lease.
 * @param {Hold} hold
 * @returns {Outcome}
 */
export async function receivedUpTo(hold) {
  const { selection, image } = hold;
  await selection.refresh();
  const { name, state } = selection;
  const older = image.place - (state.last_place - state.waiting) - 1;
  if (older < 0) throw await hold.taken();
  // Some of those places may have no image any more.
  const others = state.erased ? "all images" : `the ${older === 1 ? "image" : `${count(older)} images`}`;
  const which = older ? `${titleOf(image)} and ${others} before it` : titleOf(image);
  if (older && selection.filter.size) throw new Error("That would also mark the images that the filter hides. Clear the filter first.");
  const fate = selection.retains ? `moves to the history of “${name}”` : `is removed from “${name}” for good`;
  if (!await agrees(`Mark ${which} as received?`, `What is received ${fate}.`, "Mark as received")) return undefined;
  // The gallery loads in pieces, so the proof may name a place that its piece left out. The user has just agreed to those.
  const query = new URLSearchParams({ inbox: state.inbox, proof: image.proof.replace(/,.*/, "") });
  await json(`v1/inboxes/${encodeURIComponent(name)}/ack?${query}`, { method: "POST", body: JSON.stringify({ upto: image.place }) });
  return { text: `Received: ${which}.`, kind: "Received", takeBack: selection.retains ? "replay it from the history" : "it is removed for good" };
}

/** @param {string} to Receivers, separated by commas. */
async function haveOneKey(to) {
  /** @type {{ keys: { key: string | null }[] }} */
  const { keys } = await json(`v1/keys?${new URLSearchParams({ to })}`);
  return keys.every(({ key }) => key !== null && key === keys[0]?.key);
}

/** @param {Image} image */
export async function mayOverrule(image) {
  return stageOf(image) !== "failed" || agrees(`${titleOf(image)} has failed. Overrule that?`, reasonOf(image) ?? "", "Overrule");
}

/**
 * Asks before "done" destroys images.
 * @param {Selection} selection
 * @param {Image[]} images
 */
export async function mayFinish(selection, images) {
  const [first, second] = images;
  if (!first || selection.wouldRetain(images)) return true;
  const why = selection.retains ? `The history of “${selection.name}” is too small` : `“${selection.name}” keeps no history`;
  return agrees(`Remove ${second ? counted(images.length, "image") : titleOf(first)} for good?`, `${why}, so “Done” cannot be undone.`, "Remove");
}
