// The form that filters and orders a gallery. It only writes the address.

import { splitLabels } from "./details.js";
import { clusterNow, el, say } from "./parts.js";
import { refuse } from "./widgets.js";

const POOL_STATES = [["", "All unfinished"], ["fresh,waiting", "Waiting"], ["leased", "In work"], ["failed", "Failed or set aside"]];
const ORDERED_STATES = [["", "Waiting"]];
const HISTORY = ["received", "History"];
const ORDERS = [["newest", "Newest first"], ["oldest", "Oldest first"]];

/**
 * @param {import("./selection.js").Selection} selection
 * @returns {HTMLElement}
 */
export function filterForm({ name, filter, state, isNewestFirst, isHistory, signal }) {
  const address = `#/inboxes/${encodeURIComponent(name)}`;
  /** @type {(title: string, key: string, placeholder: string) => HTMLElement} */
  const field = (title, key, placeholder) => el("label", {}, title,
    el("input", { type: "search", name: key, placeholder, value: filter.getAll(key).join(", "), autocomplete: "off", autocapitalize: "none" }));
  /** @type {(title: string, key: string, options: string[][], chosen: string) => HTMLElement} */
  const choice = (title, key, options, chosen) => el("label", {}, title, el("select", { name: key, change: () => form.requestSubmit() },
    ...options.map(([value, text]) => el("option", { value, selected: value === chosen }, text))));
  const hint = el("p", { class: "bad hint", role: "alert" });
  /** @type {() => URLSearchParams} */
  const typed = () => {
    const given = [...new FormData(form)].flatMap(([key, text]) => valuesOf(key, `${text}`).map((value) => [key, value.trim()]));
    return new URLSearchParams(given.filter(([, value]) => value));
  };
  const submit = (/** @type {Event} */ event) => {
    event.preventDefault();
    const word = typed().getAll("label").find((label) => !label.includes("="));
    hint.textContent = word ? `Write a label as key=value, such as verdict=${word}.` : "";
    say("");
    if (!word) location.hash = `${address}?${typed()}`;
  };
  const states = [...(state.pool ? POOL_STATES : ORDERED_STATES), HISTORY];
  const isFiltered = filter.size > Number(isHistory);
  /** @type {HTMLFormElement} */
  const form = el("form", { role: "search", submit },
    state.is_sealed ? undefined : field("Camera", "origin", "first sender"),
    field("Sender", "from", "last sender"),
    ...(state.is_sealed ? [] : [field("Path", "path", "a part of it"), field("Label", "label", "key=value")]),
    choice("State", "state", states, filter.get("state") ?? ""),
    choice("Order", "order", ORDERS, isNewestFirst ? "newest" : "oldest"),
    el("div", { class: "row" }, el("button", {}, "Filter"),
      isFiltered ? el("a", { href: `${address}${isHistory ? "?state=received" : ""}` }, "Clear") : undefined),
    isHistory ? timeRange(filter) : undefined, hint);
  const applied = `${typed()}`;
  // A review, a replay or a selection would take other images than the form says.
  document.getElementById("page")?.addEventListener("click", (event) => {
    const control = event.target instanceof Element && event.target.closest("button, a[href$=review]");
    if (!control || !form.isConnected || control.closest("form, dialog") || `${typed()}` === applied) return;
    event.preventDefault();
    event.stopPropagation();
    refuse(form.querySelector("button") ?? form, "Nothing was done: press “Filter” first, or clear what you typed.");
  }, { capture: true, signal });
  return el("details", { class: "filter", open: isFiltered || matchMedia("(min-width: 48rem)").matches },
    el("summary", {}, "Filter and order"), form);
}

/**
 * What the address gets for a field.
 * @param {string} key
 * @param {string} text
 */
function valuesOf(key, text) {
  if (key === "label") return splitLabels(text);
  // In UTC, so that a link means the same in every zone.
  return [text && ["since", "until"].includes(key) ? new Date(text).toISOString() : text];
}

/**
 * @param {URLSearchParams} filter
 * @returns {HTMLElement}
 */
function timeRange(filter) {
  /** @type {(key: string) => HTMLInputElement} */
  const field = (key) => el("input", { type: "datetime-local", name: key, step: "any", max: "9999-01-01T00:00", value: local(Date.parse(filter.get(key) ?? "")) });
  const since = field("since");
  const until = field("until");
  const check = () => until.setCustomValidity(since.valueAsNumber >= until.valueAsNumber ? "The end must be after the start." : "");
  const midnight = (/** @type {number} */ daysAgo) => new Date(clusterNow()).setHours(-24 * daysAgo, 0, 0, 0);
  /** @type {(text: string, start: () => number, end?: () => number) => HTMLElement} */
  const preset = (text, start, end) => el("button", { class: "plain", click: () => {
    since.value = local(start());
    until.value = end ? local(end()) : "";
    check();
  } }, text);
  return el("div", { class: "times row", input: check },
    el("label", {}, "Accepted since", since), el("label", {}, "and before", until),
    preset("Last hour", () => clusterNow() - 3_600_000), preset("Today", () => midnight(0)), preset("Yesterday", () => midnight(1), () => midnight(0)),
    el("span", { class: "quiet" }, `Time zone: ${Intl.DateTimeFormat().resolvedOptions().timeZone}`));
}

/**
 * A time as an input wants it; empty for NaN.
 * @param {number} ms
 */
function local(ms) {
  return new Date(ms - new Date(ms).getTimezoneOffset() * 60_000).toJSON()?.slice(0, 19) ?? "";
}
