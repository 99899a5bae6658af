// The buttons with which a person decides an image in the viewer.

import { discard, done, receivedUpTo, reject, retry, sendOn } from "./decisions.js";
import { maySend, senderName } from "./keys.js";
import { el } from "./parts.js";
import { receiverList } from "./receivers.js";
import { stageOf } from "./selection.js";
import { button } from "./widgets.js";

/** @typedef {import("./selection.js").Image} Image */
/** @typedef {(selection: import("./selection.js").Selection, image: Image) => import("./decisions.js").Outcome} Decision */

/**
 * @param {import("./selection.js").Selection} selection
 * @param {import("./keys.js").Rights} rights
 * @param {(decision: Decision) => void} decide
 * @returns {{ element: HTMLElement, offer: (image: Image | undefined) => void }} `offer` shows the buttons that fit an image.
 */
export function reviewPanel(selection, rights, decide) {
  const panel = (/** @type {(HTMLElement | undefined)[]} */ ...parts) => el("section", { class: "review", "aria-label": "Decide" }, ...parts);
  if (!selection.state.pool) {
    const received = button("Received up to here", "u", () => decide(receivedUpTo), "");
    return { element: panel(received), offer: (image) => void (received.disabled = !image) };
  }
  const slot = `send-on:${selection.name}`;
  const remembered = localStorage.getItem(slot) ?? rights.send_to.find((pattern) => !pattern.includes("*"));
  /** @type {HTMLInputElement} */
  const to = el("input", { name: "to", list: "receivers", value: remembered, required: true, "aria-label": "Receiver", placeholder: "inbox or route", autocapitalize: "none" });
  /** @type {HTMLInputElement} */
  const reason = el("input", { name: "reason", maxlength: 120, "aria-label": "Reason", placeholder: "reason, if any", autocomplete: "off" });
  const sending = button("Send on to", "s", () => {
    if (!to.reportValidity()) return;
    localStorage.setItem(slot, to.value);
    decide((selection, image) => sendOn(selection, image, { from: senderName(rights, "console"), to: to.value.replaceAll(" ", "") }));
  }, "");
  const rejecting = button("Reject", "r", () => decide(async (selection, image) => {
    const outcome = await reject(selection, image, [`rejected${rights.name && ` by ${rights.name}`}`, reason.value].filter(Boolean).join(": "));
    reason.value = "";
    return outcome;
  }));
  const [finishing, retrying] = [button("Done", "d", () => decide(done)), button("Retry", "t", () => decide(retry))];
  const deleting = button("Delete", "Delete", () => decide(discard), "plain bad");
  /** @type {(action: HTMLButtonElement, field: HTMLInputElement) => HTMLElement} */
  const pair = (action, field) => {
    field.addEventListener("keydown", ({ key }) => {
      if (key !== "Enter") return;
      // The keys for the next image must not become text.
      field.blur();
      action.click();
    });
    return el("div", { class: "pair" }, action, field);
  };
  const rejection = pair(rejecting, reason);
  const offer = (/** @type {Image | undefined} */ image) => {
    const stage = image ? stageOf(image) : "";
    for (const each of [sending, rejecting, finishing, retrying, deleting]) each.disabled = !image || stage === "in work";
    [rejection.hidden, retrying.hidden] = [stage === "failed", stage !== "failed"];
  };
  const element = panel(maySend(rights) ? pair(sending, to) : undefined, rejection, el("div", { class: "row" }, finishing, retrying, deleting),
    el("p", { class: "quiet" }, `Done ${selection.retains ? "moves the image to the history" : "removes the image for good"}. A rejected one stays, as failed.`));
  if (maySend(rights)) to.after(receiverList(rights, selection.signal));
  return { element, offer };
}
