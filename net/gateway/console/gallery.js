// The gallery of an inbox: its filter, a slider over all its images, and the loop that keeps the grid current.

import { filterForm } from "./filter.js";
import { Matches } from "./matches.js";
import { bytes, count, el, pause, warn } from "./parts.js";
import { Picks } from "./picks.js";
import { ReviewSettings } from "./review-settings.js";
import { Roll } from "./roll.js";
import { hasKey, keyForm } from "./seals.js";
import { Selection, loadOf } from "./selection.js";
import { undo, undoControl } from "./undo.js";
import { counted, press, redraw, refill, refusal, sentence, timely } from "./widgets.js";

// The page polls, since an event stream would not report removals.
const EVERY_MS = 1000;
/** One lease may replace another while all counts stay the same. */
const STAGES_MS = 5000;
/** The address is not written more often: Safari allows that 100 times in 30 s. */
const NOTE_MS = 400;

/**
 * @param {string[]} parts
 * @param {import("./widgets.js").Draw} draw
 * @param {AbortSignal} signal
 * @param {URLSearchParams} query
 * @param {import("./keys.js").Rights} rights
 */
export async function gallery([name = ""], draw, signal, query, rights) {
  const selection = await Selection.open(name, query, signal, rights);
  new ReviewSettings(name).adopt(query);
  /** @type {HTMLInputElement} */
  const slider = el("input", { type: "range", "aria-label": "Position among the images" });
  const ends = selection.isNewestFirst ? ["Newest", "Oldest"] : ["Oldest", "Newest"];
  const picks = new Picks(selection, rights);
  const matches = new Matches(selection);
  const bar = el("div", { class: "bar" }, matches.element, el("span", {}, ends[0]), slider, el("span", {}, ends[1]), picks.element);
  const [totals, news] = [el("p", { class: "quiet totals" }, ...totalsOf(selection)), el("p", { class: "quiet", role: "status" }, el("span", { class: "loading" }, "Searching …"))];
  const roll = new Roll(selection, bar, picks);
  // With the key the page is drawn again, and shows what is in the images.
  const key = selection.state.is_sealed && !hasKey(name) ? keyForm(name, redraw) : undefined;
  const undone = undoing(selection);
  const start = selection.isReviewable ? el("a", { class: "start", href: selection.reviewAt(0) }, "Start reviewing") : undefined;
  const workers = selection.state.pool ? el("a", { href: `#/inboxes/${encodeURIComponent(name)}/workers` }, "Workers") : undefined;
  draw(el("div", { class: "title" }, el("h1", {}, name), totals, workers, undone.element, start), key, filterForm(selection), bar, news, roll.element);

  /** @type {number | undefined} Where the next step jumps. */
  let goal = Math.max(0, Math.trunc(Number(query.get("at")))) || 0;
  let nap = new AbortController();
  let [noted, width] = [goal, innerWidth];
  // The slider runs along the order, so its values are negative if the newest come first.
  const sign = selection.isNewestFirst ? -1 : 1;
  const note = () => {
    if (signal.aborted || goal !== undefined || innerWidth !== width) return;
    const last = selection.state.last_place;
    const { images } = (selection.isHistory && selection.history) || selection.state;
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

  const showProblem = (/** @type {HTMLElement} */ notice) => {
    refill(totals);
    refill(news, notice);
  };
  let [seen, steppedAt] = ["", 0];
  while (!signal.aborted) {
    /** @type {number | undefined} */
    const jump = goal;
    const began = Date.now();
    let isHurried = false;
    nap = new AbortController();
    try {
      if (!document.hidden || !seen) {
        await timely(selection.refresh(), showProblem);
        const isStale = signatureOf(selection, roll) !== seen || (selection.state.pool?.leased && began > steppedAt + STAGES_MS);
        if (jump !== undefined || roll.isShort || isStale) {
          roll.element.setAttribute("aria-busy", `${jump !== undefined}`);
          await roll.step(jump).finally(() => roll.element.removeAttribute("aria-busy"));
          [seen, steppedAt] = [signatureOf(selection, roll), began];
          if (goal === jump) goal = undefined;
        }
        refill(totals, ...totalsOf(selection));
        picks.update();
        matches.update();
        undone.update();
        bar.classList.toggle("idle", roll.isEmpty);
        refill(news, ...(roll.isEmpty ? [...sentence(whyEmpty(selection)), ...matches.inHistory] : []));
        note();
        isHurried = nap.signal.aborted;
      }
    } catch (error) {
      if (signal.aborted) return;
      // The name has another inbox now.
      if (refusal(error).status === 409) return redraw();
      showProblem(el("span", { class: "bad" }, ...sentence(refusal(error).message)));
      nap = new AbortController();
    }
    // A filter that few images fit makes the nodes look at all of them, so it is repeated less often.
    if (!isHurried) await pause(Math.max(EVERY_MS, Math.min(10 * EVERY_MS, 3 * (Date.now() - began))), nap.signal);
  }
}

/**
 * The viewer leads here after its last image, whose decision may have been a slip, too.
 * @param {Selection} selection
 */
function undoing(selection) {
  const { element, update } = undoControl(selection, () => {
    undo(selection).catch((error) => warn(error.message)).finally(update);
  });
  addEventListener("keydown", (event) => press(element, event), { signal: selection.signal });
  return { element, update };
}

/**
 * What changes when the tiles may have to.
 * @param {Selection} selection
 * @param {Roll} roll
 */
function signatureOf({ signature, state }, roll) {
  return [signature, roll.hasNewest && state.last_place].join();
}

/**
 * The counts, with a link from the waiting images to their history, or back.
 * @param {Selection} selection
 * @returns {(Node | string)[]}
 */
function totalsOf({ name, isHistory, history, state }) {
  const { pool } = state;
  const { images: waiting, bytes: size } = loadOf(state);
  const address = `#/inboxes/${encodeURIComponent(name)}`;
  const retained = history?.retained.images ?? 0;
  if (isHistory) return [`History: ${counted(retained, "image")} · ${bytes(history?.retained.bytes)} · `, el("a", { href: address }, `${count(waiting)} waiting`)];
  const stages = [[pool?.leased, "in work"], [pool?.failed, "failed"], [pool?.order?.stopped_images, "behind a stopped key"]].filter(([number]) => number).map(([number, word]) => `${count(number)} ${word}`);
  const link = retained ? [" · ", el("a", { href: `${address}?state=received` }, `${count(retained)} in history`)] : [];
  return [[counted(waiting, "image"), bytes(size), ...stages].join(" · "), ...link];
}

/** @param {Selection} selection */
function whyEmpty({ name, isHistory, history, retains, state }) {
  if (isHistory && history?.retained.images) return "No image fits this filter.";
  if (!isHistory && loadOf(state).images) return "No image fits this filter among those that wait.";
  if (!isHistory) return "No image waits here. New ones appear by themselves.";
  if (retains) return "The history is empty. Images appear here when they are received.";
  return `This inbox keeps no history. To keep one, run \`helio register ${name}${state.pool ? " --pool" : ""} --retain-for 1d\``;
}
