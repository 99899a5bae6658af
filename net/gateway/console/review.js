// The buttons with which a person decides the image of the viewer, or those that are ticked in a gallery.

import { discard, done, receivedUpTo, reject, retry } from "./decisions.js";
import { maySend } from "./keys.js";
import { el } from "./parts.js";
import { reviewerName, setReviewerName } from "./review-settings.js";
import { SendingOn } from "./sending-on.js";
import { button, enters, refill, refuse } from "./widgets.js";

// The reason for setting an image aside has at most this many characters. It is stored with the reviewer's name.
const REASON_LETTERS_MAX = 120;

/**
 * @typedef {object} Decision
 * @property {(hold: import("./hold.js").Hold) => import("./decisions.js").Outcome} make
 * @property {boolean} [isVerdict] Whoever makes it is reviewing.
 * @property {boolean} [overrules] It would undo the failure or rejection of an image.
 * @property {boolean} [needsHistory] It destroys an image that the pool does not retain.
 * @property {"labels" | "reason"} [uses] What it keeps of the typed text.
 */

/**
 * @param {import("./selection.js").Selection} selection
 * @param {import("./keys.js").Rights} rights
 * @param {(decision: Decision) => void} onDecision
 * @returns {{ element: HTMLElement, offer: (stage: string | undefined) => void, clear: () => () => void, mayLeave: () => boolean }} `offer` shows
 *   the buttons that fit an image in that stage, or "several". Without a stage, all are disabled. `clear` forgets what was typed for an
 *   image, and returns a call that brings it back. `mayLeave` refuses while there is any.
 */
export function reviewPanel(selection, rights, onDecision) {
  const panel = (/** @type {(HTMLElement | undefined)[]} */ ...parts) => el("section", { class: "review", "aria-label": "Decide" }, ...parts);
  if (!selection.state.pool) {
    const received = button("Received up to here", "u", () => onDecision({ make: receivedUpTo }), "");
    return { element: panel(received), offer: (stage) => void (received.disabled = stage === undefined), clear: () => () => undefined, mayLeave: () => true };
  }
  const name = rights.name ? undefined : nameField(rights);
  // No shortcut, button or link discards typed labels or a typed reason. Only the browser's own Back and reload do.
  /** @type {(uses?: string) => boolean} */
  const dropsNothing = (uses) => (uses === "labels" || !sending || sending.mayIgnore()) && (uses === "reason" || rejection.hidden || !reason.value.trim()
    || refuse(reason, "Nothing was done: only “Set aside” saves the typed reason. Set the image aside, or clear the reason."));
  const decide = (/** @type {Decision} */ decision) => {
    if (dropsNothing(decision.uses) && name?.querySelector("input")?.reportValidity() !== false) onDecision(decision);
  };
  const sending = maySend(rights) ? new SendingOn(selection, rights, decide) : undefined;
  /** @type {HTMLInputElement} */
  const reason = el("input", { name: "reason", "aria-label": "Reason", placeholder: "reason, if any", autocomplete: "off" });
  const rejecting = button("Set aside", "r", () => {
    const text = reason.value;
    if (text.length > REASON_LETTERS_MAX) return void refuse(reason, `Nothing was done: shorten the reason to ${REASON_LETTERS_MAX} characters.`);
    decide({ isVerdict: true, uses: "reason", make: (hold) => reject(hold, text) });
  });
  const finishing = button("Done", "d", () => decide({ isVerdict: true, overrules: true, needsHistory: true, make: done }));
  const retrying = button("Retry", "t", () => decide({ make: retry }));
  const deleting = button("Delete", "Delete", () => decide({ make: discard }), "plain bad");
  enters(reason, rejecting);
  const rejection = el("div", { class: "pair" }, rejecting, reason);
  const meaning = el("p", { class: "quiet" });
  const offer = (/** @type {string | undefined} */ stage) => {
    const isOpen = stage !== undefined && stage !== "in work";
    sending?.enable(isOpen);
    for (const each of [rejecting, finishing, retrying, deleting]) each.disabled = !isOpen;
    rejection.hidden = stage === "failed";
    retrying.hidden = stage !== "failed";
    deleting.hidden = stage === "several";
    refill(meaning, `Done ${selection.retains ? "moves the image to the history" : "removes the image for good"}. Set aside keeps it in this pool, as failed. Neither records a verdict.`);
  };
  const element = panel(sending?.element, rejection, el("div", { class: "row" }, finishing, retrying, deleting), meaning, name, sending?.setup);
  const clear = () => {
    const fields = /** @type {HTMLInputElement[]} */ ([...element.querySelectorAll("[name=labels], [name=reason]")]);
    const texts = fields.map((field) => field.value);
    for (const field of fields) field.value = "";
    return () => fields.forEach((field, at) => (field.value ||= texts[at] ?? ""));
  };
  return { element, offer, clear, mayLeave: () => element.hidden || dropsNothing() };
}

/**
 * For those whose key has no name, or who have no key.
 * @param {import("./keys.js").Rights} rights
 * @returns {HTMLElement}
 */
function nameField(rights) {
  /** @type {HTMLInputElement} */
  const field = el("input", {
    name: "reviewer", id: "reviewer", value: reviewerName(rights), maxlength: 64, pattern: "[\\w.\\-]*", title: "Letters, digits, . _ or -",
    placeholder: "for decisions", autocapitalize: "none", change: () => field.reportValidity() && setReviewerName(field.value),
  });
  enters(field);
  return el("div", { class: "pair" }, el("label", { for: "reviewer" }, "Your name"), field);
}
