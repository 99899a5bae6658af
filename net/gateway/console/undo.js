// Which decisions this tab has made, and the button that takes the last one back.
//
// A decision that cannot be taken back stays the last one. So pressing the key twice never reaches an older one by mistake.

import { Taken } from "./hold.js";
import { count, el, say, token } from "./parts.js";
import { titleOf } from "./selection.js";
import { button, counted, press, refill, refusal } from "./widgets.js";

const REMEMBERED_MAX = 100;

/** @typedef {import("./selection.js").Image} Image */
/** @typedef {import("./selection.js").Selection} Selection */
/** @typedef {import("./taking-back.js").TakeBack} TakeBack */

/** @type {Deed[]} The latest first. */
let deeds = [];
/** Decisions and undos that have no answer yet. */
let underWay = 0;

/** @param {Selection} selection */
const latest = ({ state }) => deeds.find((deed) => deed.inbox === state.inbox && deed.token === token());

/** What one key press or click has decided, about one image or many. */
export class Deed {
  token = token();
  kind = "Not decided";
  /** @type {{ image: Image, takeBack: TakeBack }[]} What is not undone yet. */
  steps = [];

  /** @param {Selection} selection */
  constructor({ state }) {
    this.inbox = state.inbox;
  }

  get subject() {
    const [first, second] = this.steps;
    if (!first) return "somebody else was first";
    return second ? counted(this.steps.length, "image") : titleOf(first.image);
  }

  /**
   * Decides one image, and returns what the person is told.
   * @param {import("./review.js").Decision} decision
   * @param {import("./hold.js").Hold} hold
   */
  async make({ make }, hold) {
    underWay++;
    try {
      const made = await make(hold);
      if (made) this.add(made.kind, hold.image, made.takeBack);
      return made?.text;
    } catch (error) {
      if (hold.isInDoubt) this.add("Perhaps decided", hold.image, "the decision got no answer, so look for the image in the history");
      else if (error instanceof Taken) this.#remember();
      throw error;
    } finally {
      underWay--;
    }
  }

  /**
   * @param {string} kind Such as "Set aside".
   * @param {Image} image
   * @param {TakeBack} takeBack
   */
  add(kind, image, takeBack) {
    if (!this.steps.length) this.kind = kind;
    this.steps.push({ image, takeBack });
    this.#remember();
  }

  #remember() {
    if (!deeds.includes(this)) deeds = [this, ...deeds.slice(0, REMEMBERED_MAX - 1)];
  }
}

/**
 * Takes back the last decision about this inbox, says so, and returns its first image as it was. Otherwise it fails with the reason,
 * and a second call tries what is left.
 * @param {Selection} selection
 */
export async function undo(selection) {
  if (underWay) throw new Error("Nothing was undone: the last step is still under way.");
  const deed = latest(selection);
  const first = deed?.steps[0];
  if (!first) throw new Error(`There is nothing to undo${deed ? ": your last decision changed nothing" : " in this tab"}.`);
  const { subject, steps: { length } } = deed;
  underWay++;
  const problem = await takeAllBack(deed, selection).finally(() => underWay--);
  if (problem) throw new Error(length > 1 ? `Undone: ${count(length - deed.steps.length)} of ${subject}. ${problem}` : problem);
  deeds = deeds.filter((other) => other !== deed);
  say(`${subject} ${length > 1 ? "wait" : "waits"} again.`);
  return first.image;
}

/**
 * Returns why steps are left, if any are.
 * @param {Deed} deed
 * @param {Selection} selection
 */
async function takeAllBack(deed, selection) {
  const steps = [...deed.steps];
  let problem = "";
  for (const [at, step] of steps.entries()) {
    if (at) say(`Undoing ${count(at + 1)} of ${count(steps.length)} …`);
    const { image, takeBack } = step;
    try {
      const why = typeof takeBack === "string" ? takeBack : await takeBack(selection);
      if (why) problem ||= `${titleOf(image)} cannot be undone: ${why}.`;
      else deed.steps.splice(deed.steps.indexOf(step), 1);
    } catch (error) {
      return `Undoing ${titleOf(image)} has failed; trying again is safe. ${refusal(error).message}`;
    }
  }
  return problem;
}

/**
 * The button, and which decision it means. `update` hides both if there is none.
 * @param {Selection} selection
 * @param {() => void} click
 * @returns {{ element: HTMLElement, update: () => void }}
 */
export function undoControl(selection, click) {
  const text = el("span");
  const element = el("p", { class: "undo" }, button("Undo", "z", click), text);
  const update = () => {
    const deed = latest(selection);
    element.hidden = !deed;
    if (deed) refill(text, `${deed.kind}: `, el("bdi", {}, deed.subject));
  };
  // The key also works without the button: the first decision may be under way, or a reload has made the tab forget it.
  const key = el("div", {}, button("Undo", "z", click));
  addEventListener("keydown", (event) => element.hidden && selection.isReviewable && !event.repeat && press(key, event), { signal: selection.signal });
  update();
  return { element, update };
}
