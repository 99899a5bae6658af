// The inboxes that need a person although the cluster is healthy: full ones, and those with failed or expired images.

import { count, el, json } from "./parts.js";
import { counted } from "./widgets.js";

const PAGES_MAX = 16;
const SHOWN_MAX = 12;

/** @typedef {{ name: string, is_full: boolean, expired: number, pool: { failed: number } | null }} Inbox */
/** @typedef {{ inboxes: Inbox[], next_after?: string | null }} Page */

/**
 * The content of their section; none if all is well.
 * @param {Page} first The first page of all inboxes.
 * @param {AbortSignal} signal
 * @returns {Promise<HTMLElement[]>}
 */
export async function attention(first, signal) {
  const all = [...first.inboxes];
  let after = first.next_after;
  for (let pages = 1; after && pages < PAGES_MAX; pages++) {
    /** @type {Page} */
    const page = await json(`v1/inboxes?${new URLSearchParams({ after })}`, { signal }).catch(() => undefined);
    if (!page) break;
    all.push(...page.inboxes);
    after = page.next_after;
  }
  const link = (/** @type {Inbox} */ { name }, query = "") => el("a", { href: `#/inboxes/${encodeURIComponent(name)}${query}` }, name);
  const lines = [
    ...all.filter((inbox) => inbox.is_full).map((inbox) => [link(inbox), " is full, and refuses new images."]),
    ...all.flatMap((inbox) => (inbox.pool?.failed ? [[link(inbox, "?state=failed"), ` has ${counted(inbox.pool.failed, "failed image")}.`]] : [])),
    ...all.filter((inbox) => inbox.expired).map((inbox) => [link(inbox), `: ${counted(inbox.expired, "image")} expired before being received.`]),
  ];
  const hidden = lines.splice(SHOWN_MAX).length;
  if (hidden) lines.push([el("a", { href: "#/inboxes" }, `${count(hidden)} more`)]);
  if (after) lines.push([`Only the first ${count(all.length)} inboxes were checked.`]);
  return lines.length ? [el("h2", {}, "Inboxes that need attention"), el("ul", {}, ...lines.map((line) => el("li", {}, ...line)))] : [];
}
