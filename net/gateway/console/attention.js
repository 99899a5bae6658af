// The inboxes that need a person although the cluster is healthy: full ones, and those with stopped keys, failed or expired images.

import { count, el } from "./parts.js";
import { counted } from "./widgets.js";

const SHOWN_MAX = 12;

/** @typedef {import("./receivers.js").Inbox} Inbox */

/**
 * The content of their section; none if all is well.
 * @param {import("./receivers.js").Listing} listing
 * @returns {HTMLElement[]}
 */
export function attention({ inboxes: all, next_after: after }) {
  const link = (/** @type {Inbox} */ { name }, query = "") => el("a", { href: `#/inboxes/${encodeURIComponent(name)}${query}` }, name);
  const lines = [
    ...all.filter((inbox) => inbox.is_full).map((inbox) => [link(inbox), " is full, and refuses new images."]),
    ...all.flatMap((inbox) => {
      const order = inbox.pool?.order;
      if (!order?.stopped_keys) return [];
      return [[link(inbox, "?state=failed"), ` has ${counted(order.stopped_keys, "stopped key")}, with ${counted(order.stopped_images, "image")} behind the failed ones.`]];
    }),
    ...all.flatMap((inbox) => (inbox.pool?.failed ? [[link(inbox, "?state=failed"), ` has ${counted(inbox.pool.failed, "failed image")}.`]] : [])),
    ...all.filter((inbox) => inbox.expired).map((inbox) => [link(inbox), `: ${counted(inbox.expired, "image")} expired before being received.`]),
  ];
  const hidden = lines.splice(SHOWN_MAX).length;
  if (hidden) lines.push([el("a", { href: "#/inboxes" }, `${count(hidden)} more`)]);
  if (after) lines.push([`Only the first ${count(all.length)} inboxes were checked.`]);
  return lines.length ? [el("h2", {}, "Inboxes that need attention"), el("ul", {}, ...lines.map((line) => el("li", {}, ...line)))] : [];
}
