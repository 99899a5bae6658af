// Parts of pages that change while people look at them: tables, questions, and loops that keep them current.

import { clusterNow, count, el, pause, warn } from "./parts.js";

const AGAIN_MS = 2000;
const AGAIN_MS_MAX = 30_000;
// After this long without an answer, a notice replaces the figures, until the node answers again.
/** A gateway needs two seconds if most nodes hang. */
const LATE_MS = 5000;
/** What decides about images, or takes a decision back. */
const DECIDING = ".review button, .undo button, dialog .danger";
// Two taps at one spot within this time are one gesture.
/** Not every browser counts taps. */
const DOUBLE_TAP_MS = 400;
const DOUBLE_TAP_PIXELS = 32;
export const NOT_READY = "Nothing was decided: the image is still loading, is followed, or is held by somebody else.";

/** @typedef {(...content: (Node | undefined)[]) => void} Draw Replaces what a page shows. */
/** @typedef {Error & { status?: number }} Refusal What `ask` throws. */

/** @param {unknown} error */
export const refusal = (error) => /** @type {Refusal} */ (error);

/** Begins the page anew. */
export const redraw = () => void dispatchEvent(new HashChangeEvent("hashchange"));

/**
 * The gateway's words as a sentence, with its `commands` set off.
 * @param {string} text
 * @returns {(Node | string)[]}
 */
export function sentence(text) {
  const whole = /^n\d/.test(text) ? text : text.charAt(0).toUpperCase() + text.slice(1);
  return (/[.?]$/.test(whole) ? whole : `${whole}.`).split("`").map((part, at) => (at % 2 ? el("code", {}, part) : part));
}

/**
 * Replaces the content of an element unless it is the same. A link that has the focus keeps it.
 * @param {Element} parent
 * @param {(Node | string | undefined)[]} content
 */
export function refill(parent, ...content) {
  const fresh = /** @type {Element} */ (parent.cloneNode());
  fresh.append(...content.filter((part) => part !== undefined));
  if (fresh.isEqualNode(parent)) return;
  const focused = parent.contains(document.activeElement) ? document.activeElement?.getAttribute("href") : null;
  parent.replaceChildren(...fresh.childNodes);
  if (focused) [...parent.querySelectorAll("a")].find((link) => link.getAttribute("href") === focused)?.focus({ preventScroll: true });
}

/**
 * A table whose rows become cards on a narrow screen.
 * @param {string[]} words Columns with words. The first names the row.
 * @param {string[]} numbers Columns with numbers, after those.
 * @param {(Node | string)[][]} rows
 * @returns {HTMLElement}
 */
export function table(words, numbers, rows) {
  const names = [...words, ...numbers];
  const kind = (/** @type {number} */ at) => (at < words.length ? undefined : "number");
  /** @type {(content: Node | string, at: number) => HTMLElement} */
  const cell = (content, at) => (at ? el("td", { class: kind(at), "data-name": names[at] }, content) : el("th", { scope: "row" }, content));
  return el("table", {},
    el("thead", {}, el("tr", {}, ...names.map((name, at) => el("th", { scope: "col", class: kind(at) }, name)))),
    el("tbody", {}, ...rows.map((row) => el("tr", {}, ...row.map(cell)))));
}

/**
 * Letters are capitals, and digits are round, so that neither l and 1 nor S and 5 look alike.
 * @param {string} key
 * @returns {HTMLElement}
 */
export const keyCap = (key) => el("kbd", { "aria-hidden": "true", class: /\d/.test(key) ? "digit" : undefined }, key.toUpperCase());

/**
 * Refuses an action because of what a field has.
 * @param {HTMLElement} field
 * @param {string} remedy
 * @returns {false}
 */
export function refuse(field, remedy) {
  field.closest("details")?.setAttribute("open", "");
  field.focus();
  const status = field.closest("dialog")?.querySelector("[role=status]");
  if (status) refill(status, el("span", { class: "bad" }, remedy));
  else warn(remedy);
  return false;
}

/**
 * A button that a key presses, too.
 * @param {string} text
 * @param {string} key As `KeyboardEvent.key` names it.
 * @param {() => void} click
 * @param {string} [kind]
 * @returns {HTMLButtonElement}
 */
export function button(text, key, click, kind = "plain") {
  const hint = /^[a-z1-9]$/.test(key) ? keyCap(key) : undefined;
  return el("button", { type: "button", class: kind, "aria-keyshortcuts": key, click }, text, hint);
}

/**
 * Enter and Escape leave a field, so that the keys for the next image do not become text. Enter also presses a button.
 * @param {HTMLInputElement} field
 * @param {HTMLElement} [action]
 */
export function enters(field, action) {
  field.addEventListener("keydown", (event) => {
    const { key, isComposing } = event;
    if (isComposing || (key !== "Enter" && key !== "Escape")) return;
    event.preventDefault(); // Escape would also close a dialog.
    field.blur();
    if (key === "Enter" && action) trigger(action);
  });
}

/**
 * Presses the button of a key. Only stepping and zooming repeat while it is held.
 * @param {HTMLElement} root
 * @param {KeyboardEvent} event
 */
export function press(root, event) {
  const isTyped = event.target instanceof Element && event.target.closest("input:not(.pick), textarea");
  const isCovered = (document.querySelector("dialog") ?? root) !== root;
  if (isTyped || isCovered || event.altKey) return;
  if (event.ctrlKey || event.metaKey) {
    if (event.key !== "z") return;
    // The browser would undo what was last typed into some field, and focus that.
    event.preventDefault();
  }
  const key = event.key === "=" ? "+" : event.key.replace(/^[A-Z]$/, (letter) => letter.toLowerCase());
  const control = [...root.querySelectorAll("[aria-keyshortcuts]")].find((each) => each.getAttribute("aria-keyshortcuts") === key);
  if (!(control instanceof HTMLElement) || control.closest("[hidden]") || (event.repeat && control.closest(".review, .undo, [aria-pressed]"))) return;
  event.preventDefault();
  trigger(control);
}

// A pause after each decision would do as well, but would slow down fast reviewers.
/** A double click or a held Enter decides once: by then, the same button may stand for an unseen image. */
export function decideOnceForEachGesture() {
  let last = { timeStamp: -Infinity, clientX: 0, clientY: 0 };
  let isDoubleTap = false;
  const ignore = (/** @type {Event} */ event) => {
    if (!(event.target instanceof Element && event.target.closest(DECIDING))) return;
    event.preventDefault();
    event.stopPropagation();
  };
  addEventListener("pointerdown", ({ pointerType, timeStamp, clientX, clientY }) => {
    const isNear = Math.hypot(clientX - last.clientX, clientY - last.clientY) < DOUBLE_TAP_PIXELS;
    isDoubleTap = pointerType === "touch" && isNear && timeStamp - last.timeStamp < DOUBLE_TAP_MS;
    last = { timeStamp, clientX, clientY };
  }, { capture: true });
  // A click that a key makes has the count 0.
  addEventListener("click", (event) => event.detail > (isDoubleTap ? 0 : 1) && ignore(event), { capture: true });
  addEventListener("keydown", (event) => event.repeat && event.key === "Enter" && ignore(event), { capture: true });
}

/** @param {HTMLElement} control */
function trigger(control) {
  if (control.matches(".viewer .review :disabled")) warn(NOT_READY);
  control.click();
}

/**
 * Asks before something that cannot be undone. The harmless answer has the focus.
 * @param {string} question
 * @param {string} consequence
 * @param {string} verb The text of the button that agrees.
 * @returns {Promise<boolean>}
 */
export function agrees(question, consequence, verb) {
  /** @type {HTMLDialogElement} */
  const dialog = el("dialog", { "aria-label": question }, el("h2", {}, question), el("p", {}, consequence),
    el("div", { class: "row" },
      el("button", { type: "button", class: "plain", autofocus: true, click: () => dialog.close() }, "Cancel"),
      el("button", { type: "button", class: "danger", click: () => dialog.close("yes") }, verb)));
  document.getElementById("page")?.append(dialog);
  dialog.showModal();
  return new Promise((done) => dialog.addEventListener("close", () => {
    dialog.remove();
    done(dialog.returnValue === "yes");
  }));
}

/**
 * Does something now and then again, until the page ends. It rests while nobody sees the tab.
 * @param {number} ms
 * @param {AbortSignal} signal
 * @param {() => Promise<void>} work
 */
export async function every(ms, signal, work) {
  for (let isFirst = true; !signal.aborted; isFirst = false) {
    if (isFirst || !document.hidden) await work();
    await pause(ms, signal);
  }
}

/**
 * Waits for fresh figures. If they are late, the old ones must not look current; but a slow line still gets its answer.
 * @template T
 * @param {Promise<T>} answer
 * @param {(notice: HTMLElement) => void} onLate Gets what to show instead.
 */
export function timely(answer, onLate) {
  const notice = "The node that serves this page does not answer. Wait, or open the console of another node.";
  const timer = setTimeout(() => onLate(el("span", { class: "bad" }, notice)), LATE_MS);
  return answer.finally(() => clearTimeout(timer));
}

/**
 * Tries something until it returns true or the page ends, with growing pauses.
 * @param {AbortSignal} signal
 * @param {() => Promise<boolean>} attempt
 */
export async function persist(signal, attempt) {
  for (let ms = AGAIN_MS; !signal.aborted && !await attempt(); ms = Math.min(AGAIN_MS_MAX, 1.5 * ms)) await pause(ms, signal);
}

/** 16 hex digits. */
export const randomId = () => [...crypto.getRandomValues(new Uint8Array(8))].map((byte) => byte.toString(16).padStart(2, "0")).join("");

/**
 * Such as "3 images".
 * @param {number} number
 * @param {string} noun
 */
export const counted = (number, noun) => `${count(number)} ${noun}${number === 1 ? "" : "s"}`;

/**
 * How long ago something was, such as "3 min".
 * @param {number} ms Since 1970, by the cluster's clock.
 */
export function age(ms) {
  const seconds = Math.max(0, (clusterNow() - ms) / 1000);
  if (seconds < 120) return `${Math.floor(seconds)} s`;
  if (seconds < 7200) return `${Math.floor(seconds / 60)} min`;
  return seconds < 172_800 ? `${Math.floor(seconds / 3600)} h` : `${Math.floor(seconds / 86_400)} days`;
}
