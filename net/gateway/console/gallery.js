// The gallery of an inbox: its filter, a slider over all its images, and the loop that keeps the grid current.

import { bytes, count, el, pause } from "./parts.js";
import { Roll } from "./roll.js";
import { hasKey, keyForm } from "./seals.js";
import { Selection } from "./selection.js";
import { redraw, refill, refusal, sentence } from "./widgets.js";

const EVERY_MS = 1000;
/** One lease may replace another while all counts stay the same. */
const STAGES_MS = 5000;
/** The address is not written more often: Safari allows that 100 times in 30 s. */
const NOTE_MS = 400;
const STATES = [["", "Any"], ["fresh,waiting", "Waiting"], ["leased", "In work"], ["failed", "Failed or rejected"]];
const ORDERS = [["newest", "Newest first"], ["oldest", "Oldest first"]];

/**
 * @param {string[]} parts
 * @param {import("./widgets.js").Draw} draw
 * @param {AbortSignal} signal
 * @param {URLSearchParams} query
 */
export async function gallery([name = ""], draw, signal, query) {
  const selection = await Selection.open(name, query, signal);
  /** @type {HTMLInputElement} */
  const slider = el("input", { type: "range", "aria-label": "Position among the images" });
  const ends = selection.isNewestFirst ? ["Newest", "Oldest"] : ["Oldest", "Newest"];
  const bar = el("div", { class: "bar" }, el("span", {}, ends[0]), slider, el("span", {}, ends[1]));
  const [totals, news] = [el("p", { class: "quiet totals" }, totalsOf(selection)), el("p", { class: "quiet", role: "status" }, "Searching …")];
  const roll = new Roll(selection, bar);
  // With the key the page is drawn again, and shows what is in the images.
  const key = selection.state.is_sealed && !hasKey(name) ? keyForm(name, redraw) : undefined;
  draw(el("div", { class: "title" }, el("h1", {}, name), totals), key, filterForm(selection), bar, news, roll.element);

  /** @type {number | undefined} Where the next step jumps. */
  let goal = Math.max(0, Math.trunc(Number(query.get("at")))) || 0;
  let nap = new AbortController();
  let [noted, width] = [goal, innerWidth];
  // The slider runs along the order, so its values are negative if the newest come first.
  const sign = selection.isNewestFirst ? -1 : 1;
  const note = () => {
    if (signal.aborted || goal !== undefined || innerWidth !== width) return;
    const { images, last_place: last } = selection.state;
    const [min = 0, max = 0] = [sign * (images[0]?.place ?? last), sign * last].sort((one, other) => one - other);
    noted = roll.place;
    if (!slider.matches(":active")) Object.assign(slider, { min, max, value: roll.place ? sign * roll.place : min });
    selection.rewrite(selection.galleryAt(roll.place));
  };
  selection.rewrite(selection.galleryAt(goal));
  slider.addEventListener("input", () => {
    goal = slider.value === slider.min ? 0 : Math.abs(slider.valueAsNumber);
    nap.abort();
  });
  let noting = 0;
  addEventListener("scroll", () => {
    if (roll.isShort) nap.abort();
    clearTimeout(noting);
    noting = window.setTimeout(note, NOTE_MS);
  }, { signal, passive: true });
  // With other columns, the same distance from the top shows other images.
  addEventListener("resize", () => {
    if (innerWidth !== width && noted) goal ??= noted;
    width = innerWidth;
    nap.abort();
  }, { signal });
  roll.element.addEventListener("click", note);
  signal.addEventListener("abort", () => nap.abort());

  let [seen, steppedAt] = ["", 0];
  while (!signal.aborted) {
    /** @type {number | undefined} */
    const jump = goal;
    const began = Date.now();
    let isHurried = false;
    nap = new AbortController();
    try {
      if (!document.hidden || !seen) {
        await selection.refresh();
        const isStale = signatureOf(selection, roll) !== seen || (selection.state.pool?.leased && began > steppedAt + STAGES_MS);
        if (jump !== undefined || roll.isShort || isStale) {
          await roll.step(jump);
          [seen, steppedAt] = [signatureOf(selection, roll), began];
          if (goal === jump) goal = undefined;
        }
        refill(totals, totalsOf(selection));
        bar.classList.toggle("idle", roll.isEmpty);
        const nothing = selection.state.waiting ? "No image fits this filter." : "No image waits here. New ones appear by themselves.";
        refill(news, roll.isEmpty ? nothing : "");
        note();
        isHurried = nap.signal.aborted;
      }
    } catch (error) {
      if (signal.aborted) return;
      // The name has another inbox now.
      if (refusal(error).status === 409) return redraw();
      refill(news, el("span", { class: "bad" }, ...sentence(refusal(error).message)));
      nap = new AbortController();
    }
    // A filter that few images fit makes the nodes look at all of them, so it is repeated less often.
    if (!isHurried) await pause(Math.max(EVERY_MS, Math.min(10 * EVERY_MS, 3 * (Date.now() - began))), nap.signal);
  }
}

/**
 * What changes when the tiles may have to.
 * @param {Selection} selection
 * @param {Roll} roll
 */
function signatureOf({ state: { last_place: last, waiting, pool } }, roll) {
  return [last - waiting, roll.hasNewest && last, pool?.leased, pool?.waiting, pool?.failed].join();
}

/** @param {Selection} selection */
function totalsOf({ state: { waiting, bytes: size, pool } }) {
  const stages = [[pool?.leased, "in work"], [pool?.failed, "failed"]].filter(([number]) => number).map(([number, word]) => `${count(number)} ${word}`);
  return [`${count(waiting)} ${waiting === 1 ? "image" : "images"}`, bytes(size), ...stages].join(" · ");
}

/**
 * @param {Selection} selection
 * @returns {HTMLElement}
 */
function filterForm({ name, filter, state, isNewestFirst }) {
  const address = `#/inboxes/${encodeURIComponent(name)}`;
  /** @type {(title: string, key: string, placeholder: string) => HTMLElement} */
  const field = (title, key, placeholder) => el("label", {}, title,
    el("input", { type: "search", name: key, placeholder, value: filter.getAll(key).join(", "), autocomplete: "off", autocapitalize: "none" }));
  /** @type {(title: string, key: string, options: string[][], chosen: string) => HTMLElement} */
  const choice = (title, key, options, chosen) => el("label", {}, title, el("select", { name: key, change: () => form.requestSubmit() },
    ...options.map(([value, text]) => el("option", { value, selected: value === chosen }, text))));
  const submit = (/** @type {Event} */ event) => {
    event.preventDefault();
    // A comma belongs to the value of a label, unless another label follows it.
    const given = [...new FormData(form)].flatMap(([key, text]) => `${text}`.split(key === "label" ? /,\s*(?=[\w.-]+=)/ : /$^/).map((value) => [key, value.trim()]));
    location.hash = `${address}?${new URLSearchParams(given.filter(([, value]) => value))}`;
  };
  /** @type {HTMLFormElement} */
  const form = el("form", { role: "search", submit },
    field("Sender", "from", "its name"),
    ...(state.is_sealed ? [] : [field("Path", "path", "a part of it"), field("Label", "label", "key=value")]),
    state.pool ? choice("State", "state", STATES, filter.get("state") ?? "") : undefined,
    choice("Order", "order", ORDERS, isNewestFirst ? "newest" : "oldest"),
    el("div", { class: "row" }, el("button", {}, "Filter"), filter.size ? el("a", { href: address }, "Clear") : undefined));
  return el("details", { class: "filter", open: filter.size > 0 || matchMedia("(min-width: 48rem)").matches },
    el("summary", {}, "Filter and order"), form);
}
