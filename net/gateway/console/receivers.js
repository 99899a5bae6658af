// Suggests where an image can be sent.

import { maySendTo } from "./keys.js";
import { el, json } from "./parts.js";

/**
 * The list for a field with `list="receivers"`: routes, then the first inboxes. Other names can still be typed, so a failure is not shown.
 * @param {import("./keys.js").Rights} rights
 * @param {AbortSignal} signal
 * @returns {HTMLDataListElement}
 */
export function receiverList(rights, signal) {
  const list = el("datalist", { id: "receivers" });
  /** @type {(kind: string) => Promise<string[]>} */
  const names = (kind) => json(`v1/${kind}`, { signal }).then((page) => page[kind].map((/** @type {{ name: string }} */ { name }) => name), () => []);
  Promise.all([names("routes"), names("inboxes")]).then(([routes, inboxes]) => {
    const all = new Set([...routes, ...inboxes, ...rights.send_to.filter((pattern) => !pattern.includes("*"))]);
    const allowed = [...all].filter((name) => maySendTo(rights, name));
    list.append(...allowed.map((name) => el("option", { value: name, label: routes.includes(name) ? `${name} (route)` : undefined })));
  });
  return list;
}
