// One image, large, with what is known of it. People step through the images of a gallery here, and decide them.
//
// Looking takes nothing. A reviewer holds the image that is shown, and gets only images that nobody else holds.

import { counterpartOf, locate } from "./counterpart.js";
import { mayFinish, mayOverrule } from "./decisions.js";
import { authorsOf, factsOf, labelsOf, termsOf } from "./facts.js";
import { Hold, Taken, holdNext, isFree, whoWasFirst } from "./hold.js";
import { Pane } from "./pane.js";
import { el, say, warn } from "./parts.js";
import { untick } from "./picks.js";
import { original, pictureOf, placeholder } from "./pictures.js";
import { Position } from "./position.js";
import { ReplayDialog } from "./replay.js";
import { ReviewSettings } from "./review-settings.js";
import { reviewPanel } from "./review.js";
import { hasKey, keyForm } from "./seals.js";
import { Selection, stageOf, titleOf } from "./selection.js";
import { Deed, undo, undoControl } from "./undo.js";
import { NOT_READY, button, every, persist, press, redraw, refill } from "./widgets.js";

const EVERY_MS = 1000;
/** Presses of a key that wait for their turn. */
const STEPS_MAX = 20;
/** As many as a tab can undo. */
const INTERRUPTED_MAX = 100;
/** A reviewer who stays at one image for so long has left. */
const HOLD_MINUTES_MAX = 10;

/** @typedef {import("./selection.js").Image} Image */
/**
 * @typedef {object} Shown
 * @property {number} place
 * @property {AbortController} loading
 * @property {number} sinceMs
 * @property {Image} [image]
 * @property {Hold} [hold] While reviewing.
 * @property {boolean} [isSettled] The user has decided it, or knows who has.
 * @property {boolean} [isInDoubt] Its last decision got no answer.
 * @property {Image} [inside] Once it is seen.
 * @property {import("./counterpart.js").Located} [located]
 * @property {Pane} [beside] With its input or result.
 * @property {number} [formerPlace] If it was put back: the review goes on from there.
 */

/**
 * @param {string[]} parts
 * @param {import("./widgets.js").Draw} draw
 * @param {AbortSignal} signal
 * @param {URLSearchParams} query
 * @param {import("./keys.js").Rights} rights
 */
export async function viewer([name = "", place], draw, signal, query, rights) {
  const selection = await Selection.open(name, query, signal, rights);
  new ReviewSettings(name).adopt(query);
  const first = await selection.at(Number(place));
  const view = new View(selection, rights, Number(place));
  const key = selection.state.is_sealed && !hasKey(name) ? keyForm(name, redraw) : undefined;
  if (query.has("review") && selection.isReviewable) {
    if (!await view.review(first)) return;
  } else if (query.has("review") && !first) {
    return location.replace(selection.galleryAt(Number(place)));
  } else {
    view.show(Number(place), first);
    view.follow(query.has("follow"));
  }
  draw(key, view.element);
  addEventListener("keydown", (event) => press(view.element, event), { signal });
  addEventListener("click", (event) => {
    if (!(event.target instanceof Element && event.target.closest("a[href], #sign-out")) || view.panel.mayLeave()) return;
    event.preventDefault();
    event.stopPropagation();
  }, { capture: true, signal });
  signal.addEventListener("abort", () => view.shown.loading.abort());
  await every(EVERY_MS, signal, () => view.refresh());
}

class View {
  #title = el("bdi");
  #details = el("dl", { class: "details" });
  #labels = el("dl", { class: "label-list", "aria-label": "Labels", tabindex: 0 });
  #authors = el("div", { class: "authors quiet" });
  #back = el("a", { "aria-keyshortcuts": "Escape" });
  #pane = new Pane((direction) => this.#step(direction));
  #role = el("p");
  #own = el("div", { class: "pane" }, this.#role, this.#pane.stage.element);
  #panes = el("div", { class: "panes" }, this.#own);
  #following = button("Follow newest", "f", () => this.panel.mayLeave() && this.follow(!this.#isFollowing), "plain follow");
  #isFollowing = false;
  #reviewing = button("Review", "v", () => this.#toggleReview(), "plain follow reviewing");
  #isReviewing = false;
  /** What the inbox was like when its newest image was last looked for. */
  #followed = "";
  #replaying = el("section", { class: "review", "aria-label": "History" }, button("Replay", "p", () => this.#replay(), ""));
  /** Steps and decisions, one after the other. */
  #queue = Promise.resolve();
  #queued = 0;
  /** @type {{ place: number, formerPlace?: number }[]} What was in view at each undo, the latest last. The review returns to these. */
  #interrupted = [];

  /**
   * @param {Selection} selection
   * @param {import("./keys.js").Rights} rights
   * @param {number} place
   */
  constructor(selection, rights, place) {
    this.selection = selection;
    this.rights = rights;
    this.position = new Position(selection);
    this.undoing = undoControl(selection, () => this.#undo());
    /** @type {Shown} */
    this.shown = { place, loading: new AbortController(), sinceMs: Date.now() };
    this.#reviewing.hidden = !selection.isReviewable;
    this.panel = reviewPanel(selection, rights, (decision) => this.#decide(decision));
    // The text is meant for the image in view.
    this.panel.element.addEventListener("input", () => this.#isFollowing && this.follow(false));
    this.#back.textContent = `‹ ${selection.name}`;
    /** @type {(sign: string, name: string, key: string, click: () => void) => HTMLElement} */
    const tool = (sign, name, key, click) => Object.assign(button(sign, key, click), { ariaLabel: name, title: name });
    /** @type {HTMLElement} */
    this.element = el("div", { class: "viewer" },
      el("div", { class: "tools" }, this.#back, this.position.element, this.#reviewing, this.#following,
        tool("−", "Zoom out", "-", () => this.#zoom(0.5)), tool("+", "Zoom in", "+", () => this.#zoom(2)),
        tool("←", "Previous", "ArrowLeft", () => this.#step(-1)), tool("→", "Next", "ArrowRight", () => this.#step(1))),
      this.#panes,
      el("div", { class: "side" }, el("h1", {}, this.#title), this.#labels, this.panel.element, this.#authors,
        this.#replaying, this.undoing.element, this.#details,
        el("button", { type: "button", class: "plain", click: () => this.#save() }, "Save a copy")));
  }

  /**
   * @param {number} place
   * @param {Image | undefined} image None if it is gone.
   * @param {Hold} [hold]
   */
  show(place, image, hold) {
    if (this.selection.signal.aborted) return void hold?.release();
    this.shown.loading.abort();
    void this.shown.hold?.release();
    this.shown = { place, image, hold, loading: new AbortController(), sinceMs: Date.now() };
    this.#writeAddress();
    this.#back.setAttribute("href", this.selection.galleryAt(place));
    for (const pane of [...this.#panes.children]) if (pane !== this.#own) pane.remove();
    refill(this.#role);
    // Whoever follows a camera keeps the zoom, and sees no gap between its pictures.
    if (!this.#isFollowing || !image) {
      this.#zoom(0);
      this.#pane.stage.show(...(image ? [] : [placeholder("Gone", "it was deleted, or received and is not retained")]));
    }
    this.#describe();
    if (image) this.#load(this.shown, image);
  }

  /** @param {boolean} isOn */
  follow(isOn) {
    this.#isFollowing = isOn;
    this.#followed = "";
    if (isOn) this.#stopReview();
    this.#writeAddress();
    this.#describe();
  }

  /**
   * Begins to review. Returns false, and leaves for the gallery, if no image is free.
   * @param {Image} [image] The one to begin with, if it is free.
   */
  async review(image) {
    this.#isReviewing = true;
    if (image && isFree(this.selection, image) && await this.#showHeld(image)) return true;
    if (await this.#goOn()) return true;
    say("No image is free for review.");
    return false;
  }

  /** Shows what others have done meanwhile. */
  async refresh() {
    const { shown, selection } = this;
    await selection.refresh().then(() => this.#showNewest()).catch(() => undefined);
    const image = await selection.at(shown.place).catch(() => shown.image);
    if (shown !== this.shown || this.#queued || !shown.image || selection.signal.aborted) return;
    if (shown.hold && Date.now() > shown.sinceMs + HOLD_MINUTES_MAX * 60_000) {
      say(`Reviewing has stopped after ${HOLD_MINUTES_MAX} minutes at one image. Press “Review” to go on.`);
      return this.#stopReview();
    }
    // The buttons stay, and the next decision leads on. Moving on unasked would give a repeated key to an unseen image.
    if (shown.isInDoubt || shown.isSettled) return;
    if (shown.hold?.isHeld && image && stageOf(image) === "in work") return this.#describe();
    if (shown.hold) return this.#enqueue(() => this.#holdAgain(shown));
    const isWatched = selection.isReviewable && !this.#isFollowing;
    if (isWatched && isDecided(shown.image, image)) void whoWasFirst(selection, shown.image).then(sayMeanwhile);
    if (!image || image.is_erased !== shown.image.is_erased) return this.show(shown.place, image);
    // It has another address now, and may have a result.
    if (stageOf(image) === "received" && stageOf(shown.image) !== "received") return this.show(shown.place, image);
    shown.image = image;
    this.#describe();
  }

  /**
   * The lease has ended. If the image is lost, it stays in view: the reviewer may be reaching for a key.
   * @param {Shown} shown
   */
  async #holdAgain({ place, hold }) {
    if (!hold || await hold.take()) return;
    sayMeanwhile(await whoWasFirst(this.selection, hold.image));
    this.show(place, await this.selection.at(place));
  }

  #toggleReview() {
    this.follow(false);
    this.#enqueue(async () => (this.#isReviewing ? this.#stopReview() : void (this.panel.mayLeave() && await this.review(this.shown.image))));
  }

  #stopReview() {
    void this.shown.hold?.release();
    this.shown.hold = undefined;
    this.#isReviewing = false;
    this.#writeAddress();
    this.#describe();
  }

  /**
   * Returns whether it has got the image.
   * @param {Image} image
   */
  async #showHeld(image) {
    const hold = new Hold(this.selection, this.rights, image);
    if (!await hold.take()) return false;
    this.show(image.place, image, hold);
    return true;
  }

  async #showNewest() {
    const { selection } = this;
    const now = `${selection.signature},${selection.state.last_place}`;
    if (!this.#isFollowing || now === this.#followed) return;
    const image = await selection.newest();
    if (image && image.place !== this.shown.place) {
      // Otherwise a quick camera would replace each picture before it has loaded.
      await pictureOf(selection.name, image, "large", selection.signal);
      if (this.#isFollowing) this.show(image.place, image);
    }
    this.#followed = now;
  }

  /** Going back leads to the gallery, not through every image. */
  #writeAddress() {
    const { selection, shown: { place } } = this;
    selection.rewrite(this.#isReviewing ? selection.reviewAt(place) : `${selection.viewerAt(place)}${this.#isFollowing ? "&follow" : ""}`);
  }

  /**
   * @param {Shown} shown
   * @param {Image} image
   */
  #load(shown, image) {
    const { name } = this.selection;
    const { signal } = shown.loading;
    this.#pane.show(name, image, signal, (inside) => {
      shown.inside = inside;
      this.#describe();
      if (this.#isFollowing) return;
      // The gateway and the browser keep the next one, so it appears at once.
      this.selection.beside(shown.place, 1, 1).then(({ images: [next] }) => next && pictureOf(name, next, "large", signal)).catch(() => undefined);
    });
    void persist(signal, () => this.#loadCounterpart(shown).then(() => true, () => false));
  }

  /** @param {Shown} shown */
  async #loadCounterpart(shown) {
    shown.located = await locate(this.selection, shown.place, shown.loading.signal);
    if (!shown.located || shown !== this.shown) return;
    this.#describe();
    const other = await counterpartOf(shown.located, shown.loading.signal, (direction) => this.#step(direction));
    if (!other || shown !== this.shown) return;
    shown.beside = other.pane;
    refill(this.#role, other.isInput ? "Result" : "Input");
    this.#own[other.isInput ? "before" : "after"](el("div", { class: "pane" }, el("p", {}, ...other.caption), other.pane.stage.element));
  }

  /** @param {number} factor */
  #zoom(factor) {
    for (const pane of [this.#pane, this.shown.beside]) pane?.stage.zoom(factor);
  }

  #describe() {
    const { place, image, inside, located } = this.shown;
    const known = image && { ...image, ...inside, work: image.work };
    refill(this.#title, known ? titleOf(known) : `image ${place}`);
    document.title = `${this.#title.textContent} · Heliograph`;
    refill(this.#labels, ...termsOf(known ? labelsOf(known) : []));
    refill(this.#authors, ...(known ? authorsOf(known, located) : []).map((text) => el("p", {}, el("bdi", {}, text))));
    refill(this.#details, ...termsOf(known ? factsOf(known) : []));
    this.#following.setAttribute("aria-pressed", `${this.#isFollowing}`);
    this.#reviewing.setAttribute("aria-pressed", `${this.#isReviewing}`);
    /** @type {Text} */ (this.#reviewing.firstChild).data = this.#isReviewing ? "Reviewing" : "Review";
    const isReceived = image?.state === "received";
    this.panel.element.hidden = isReceived || !this.selection.mayChange;
    this.#replaying.hidden = !isReceived || !this.selection.mayChange;
    // Nobody decides an image that they have not seen, or that may be replaced while they reach for the key.
    this.panel.offer(image && inside && !this.#isFollowing ? stageOf(image) : undefined);
    this.position.show(image);
  }

  #replay() {
    this.follow(false);
    void new ReplayDialog(this.selection, this.rights, [this.shown.place]).show();
  }

  #undo() {
    this.follow(false);
    this.#enqueue(async () => {
      if (!this.panel.mayLeave()) return;
      const former = await undo(this.selection).finally(this.undoing.update);
      const image = await this.selection.returned(former);
      if (!image) return;
      const { place, formerPlace } = this.shown;
      if (!await this.#showReturned(image, former.place)) return;
      if (place !== image.place) this.#interrupted = [...this.#interrupted.slice(1 - INTERRUPTED_MAX), { place, formerPlace }];
    });
  }

  /**
   * Returns whether it has got the image.
   * @param {Image} image
   * @param {number} [formerPlace]
   */
  async #showReturned(image, formerPlace) {
    if (!this.#isReviewing) this.show(image.place, image);
    else if (!await this.#showHeld(image)) return false;
    this.shown.formerPlace = formerPlace;
    return true;
  }

  /** Goes back to what the last undo has replaced, if that is still free. Images that were put back lie at the end of the pool. */
  async #resume() {
    for (let last; (last = this.#interrupted.at(-1));) {
      const image = await this.selection.at(last.place);
      const isShown = image && image.place !== this.shown.place && !stageOf(image) && await this.#showReturned(image, last.formerPlace);
      this.#interrupted.pop();
      if (isShown) return true;
    }
    return false;
  }

  /** @param {1 | -1} direction */
  #step(direction) {
    if (this.#isFollowing) this.follow(false);
    this.#enqueue(async () => {
      if (this.panel.mayLeave() && !await this.#move(direction)) say(`This is the ${direction > 0 ? "last" : "first"} ${this.#isReviewing ? "free " : ""}image.`);
    });
  }

  /**
   * Returns whether there was an image to go to.
   * @param {1 | -1} direction
   * @param {number} [place] From where.
   */
  async #move(direction, place = this.shown.formerPlace ?? this.shown.place) {
    if (direction > 0 && await this.#resume()) return true;
    const hold = this.#isReviewing ? await holdNext(this.selection, this.rights, place, direction) : undefined;
    const next = this.#isReviewing ? hold?.image : (await this.selection.beside(place, direction, 1)).images[0];
    if (next) this.show(next.place, next, hold);
    return next !== undefined;
  }

  /** Shows the next image to decide, and returns whether there is one. If not, it leaves for the gallery. */
  async #goOn() {
    const { selection } = this;
    // Of an ordered inbox, only newer images are left.
    if (await this.#move(!selection.state.pool && selection.isNewestFirst ? -1 : 1)) return true;
    // Earlier ones may have been skipped, or given back by others.
    if (this.#isReviewing && await this.#move(1, 0)) return true;
    if (!selection.signal.aborted) location.replace(selection.galleryAt(0));
    return false;
  }

  /** @param {import("./review.js").Decision} decision */
  #decide(decision) {
    const { isVerdict, overrules, needsHistory } = decision;
    const { shown } = this;
    const { image } = shown;
    if (!image || this.#queued) return warn(NOT_READY);
    // At once, since a quick reviewer is already typing for the next image.
    const restore = this.panel.clear();
    this.#enqueue(async () => {
      if (shown.isSettled) {
        warn(`Nothing was changed: ${titleOf(image)} was decided before.`);
        return void await this.#goOn();
      }
      if (overrules && !await mayOverrule(image)) return restore();
      if (needsHistory && !await mayFinish(this.selection, [image])) return restore();
      const hold = shown.hold ?? new Hold(this.selection, this.rights, image);
      const outcome = await new Deed(this.selection).make(decision, hold).catch((error) => {
        if (error instanceof Taken) return error;
        shown.isInDoubt = hold.isInDoubt;
        restore();
        throw error;
      }).finally(this.undoing.update);
      if (!outcome) return restore();
      if (outcome instanceof Taken) warn(outcome.message);
      else say(outcome);
      void shown.hold?.release();
      shown.hold = undefined;
      shown.isSettled = true;
      untick(this.selection, image.place);
      if (isVerdict && this.selection.isReviewable) this.#isReviewing = true;
      await this.#goOn();
    });
  }

  /** @param {() => Promise<void>} work */
  #enqueue(work) {
    if (this.#queued === STEPS_MAX) return;
    this.element.setAttribute("aria-busy", "true");
    this.#queued++;
    this.#queue = this.#queue.then(work).catch((error) => void (this.selection.signal.aborted && error.name === "AbortError" || warn(error.message)))
      .finally(() => this.element.setAttribute("aria-busy", `${--this.#queued > 0}`));
  }

  #save() {
    if (!this.shown.image) return;
    original(this.selection.name, this.shown.image).then((file) => {
      const link = el("a", { href: URL.createObjectURL(file.blob), download: titleOf(file) });
      link.click();
      URL.revokeObjectURL(link.href);
    }, (error) => warn(error.message));
  }
}

/** @param {string} deed */
const sayMeanwhile = (deed) => say(`Meanwhile, ${deed}.`);

/**
 * @param {Image} before
 * @param {Image | undefined} now
 */
function isDecided(before, now) {
  return !now || (stageOf(now) !== stageOf(before) && ["received", "failed"].includes(stageOf(now)));
}
