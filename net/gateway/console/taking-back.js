// How each kind of decision is taken back. All of these requests may be repeated.

import { changePool, whoWasFirst } from "./hold.js";
import { json } from "./parts.js";
import { stageOf } from "./selection.js";
import { refusal } from "./widgets.js";

/** @typedef {import("./hold.js").Hold} Hold */
/** @typedef {import("./selection.js").Image} Image */
/** @typedef {import("./selection.js").Selection} Selection */
/** @typedef {string | ((selection: Selection) => Promise<string | undefined>)} TakeBack A text says why that is impossible. */

/**
 * The image returns from the history to the end of its pool.
 * @param {Hold} hold
 * @param {{ reviewer: string, result: string }} [sent] The sender and the id of what was sent on.
 * @returns {TakeBack}
 */
export function ofFinished({ selection: { name, retains }, rights, image }, sent) {
  if (!retains) return `“${name}” keeps no history`;
  return async (selection) => {
    const decision = sent ?? { reviewer: rights.name || await finisherOf(selection, image) };
    try {
      await changePool(selection, `images/${image.place}/undo`, { ...decision, proof: image.proof });
      return undefined;
    } catch (error) {
      const { status, message } = refusal(error);
      if (status === 403 || status === 409) return message;
      throw error;
    }
  };
}

/**
 * The image is retried, if it still has this rejection.
 * @param {Hold} hold
 * @param {string} reason
 * @returns {TakeBack}
 */
export function ofRejected({ image }, reason) {
  if (stageOf(image) === "failed") return "it had failed before";
  return async (selection) => {
    const query = new URLSearchParams({ inbox: selection.state.inbox, after: `${image.place - 1}`, limit: "1" });
    /** @type {{ images: Image[] }} */
    const { images: [now] } = await json(`v1/inboxes/${encodeURIComponent(selection.name)}?${query}`);
    if (now?.proof !== image.proof) return whoWasFirst(selection, image);
    if (stageOf(now) === "") return undefined;
    const kept = now.work?.reason ?? "";
    // The cluster shortens a long reason.
    const isOwn = stageOf(now) === "failed" && (kept === reason || (kept.includes(": ") && reason.startsWith(kept)));
    const isRetried = isOwn && (await changePool(selection, `images/${image.place}/retry`)).images > 0;
    return isRetried ? undefined : whoWasFirst(selection, image);
  };
}

/**
 * The name that the cluster has given to somebody without a client's key. Any name will do once the image has left the history.
 * @param {Selection} selection
 * @param {Image} image
 */
async function finisherOf({ name, state }, { place }) {
  const query = new URLSearchParams({ inbox: state.inbox, past: `${place - 1}`, limit: "1" });
  /** @type {{ images: Image[] }} */
  const { images } = await json(`v1/inboxes/${encodeURIComponent(name)}/history?${query}`);
  return images.find((image) => image.place === place)?.worker || "console";
}
