// Lists the receivers, and suggests where an image can be sent.

import { maySendTo } from "./keys.js";
import { el, json } from "./parts.js";
import { timely } from "./widgets.js";

/** Each has up to 128 inboxes. */
const PAGES_MAX = 32;

/** @typedef {{ by: string, retrying_keys: number, stopped_keys: number, stopped_images: number }} Order */
/** @typedef {{ name: string, is_full: boolean, expired: number, pool: { failed: number, order?: Order } | null }} Inbox */
/** @typedef {{ inboxes: Inbox[], next_after?: string | null }} Listing With `next_after`, there are more. */

/**
 * The inboxes that the key may see, from all pages of the gateway's list.
 * @param {Record<string, string>} parameters Of that list.
 * @param {AbortSignal} signal
 * @param {(notice: HTMLElement) => void} [onLate]
 * @returns {Promise<Listing>}
 */
export async function listInboxes(parameters, signal, onLate = () => undefined) {
  const inboxes = [];
  let after = parameters.after ?? "";
  for (let pages = 0; pages < PAGES_MAX; pages++) {
    /** @type {Listing} */
    const page = await timely(json(`v1/inboxes?${new URLSearchParams({ ...parameters, after })}`, { signal }), onLate);
    inboxes.push(...page.inboxes);
    if (!page.next_after) return { inboxes };
    after = page.next_after;
  }
  return { inboxes, next_after: after };
}

/**
 * The list for a field with `list="receivers"`: routes, then inboxes. Other names can still be typed, so a failure is not shown.
 * @param {import("./keys.js").Rights} rights
 * @param {AbortSignal} signal
 * @returns {HTMLDataListElement}
 */
export function receiverList(rights, signal) {
  const list = el("datalist", { id: "receivers" });
  /** @type {(listed: Promise<{ name: string }[]>) => Promise<string[]>} */
  const names = (listed) => listed.then((all) => all.map(({ name }) => name), () => []);
  const asked = [json("v1/routes", { signal }).then((page) => page.routes), listInboxes({}, signal).then((page) => page.inboxes)];
  Promise.all(asked.map(names)).then(([routes = [], inboxes = []]) => {
    const all = new Set([...routes, ...inboxes, ...rights.send_to.filter((pattern) => !pattern.includes("*"))]);
    const allowed = [...all].filter((name) => maySendTo(rights, name));
    list.append(...allowed.map((name) => el("option", { value: name, label: routes.includes(name) ? `${name} (route)` : undefined })));
  });
  return list;
}
