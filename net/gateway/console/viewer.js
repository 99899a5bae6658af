// One image, large, with what is known of it. People step through the images of a gallery here, and decide them.

import { count, el, moment, say } from "./parts.js";
import { decoded, original, pictureOf, placeholder } from "./pictures.js";
import { button, reviewPanel } from "./review.js";
import { hasKey, keyForm } from "./seals.js";
import { Selection, stageOf, titleOf } from "./selection.js";
import { Stage } from "./stage.js";
import { every, redraw, refill, refusal } from "./widgets.js";

const EVERY_MS = 2000;
/** Presses of a key that wait for their turn. */
const STEPS_MAX = 20;

/** @typedef {import("./selection.js").Image} Image */
/** @typedef {{ place: number, image?: Image, inside?: Image, loading: AbortController, isZoomed?: boolean }} Shown `inside` once it is seen. */

/**
 * @param {string[]} parts
 * @param {import("./widgets.js").Draw} draw
 * @param {AbortSignal} signal
 * @param {URLSearchParams} query
 * @param {import("./keys.js").Rights} rights
 */
export async function viewer([name = "", place], draw, signal, query, rights) {
  const selection = await Selection.open(name, query, signal);
  const first = await selection.at(Number(place));
  const view = new View(selection, rights, Number(place));
  const key = selection.state.is_sealed && !hasKey(name) ? keyForm(name, redraw) : undefined;
  view.show(Number(place), first);
  draw(key, view.element);
  addEventListener("keydown", (event) => press(view.element, event), { signal });
  signal.addEventListener("abort", () => view.shown.loading.abort());
  await every(EVERY_MS, signal, () => view.refresh());
}

/**
 * Presses the button of a key. Only stepping and zooming repeat while it is held.
 * @param {HTMLElement} root
 * @param {KeyboardEvent} event
 */
function press(root, event) {
  const isTyped = event.target instanceof Element && event.target.closest("input, dialog");
  if (isTyped || event.ctrlKey || event.metaKey || event.altKey) return;
  const key = event.key === "=" ? "+" : event.key;
  const control = [...root.querySelectorAll("[aria-keyshortcuts]")].find((each) => each.getAttribute("aria-keyshortcuts") === key);
  if (!(control instanceof HTMLElement) || control.closest("[hidden]") || (event.repeat && control.closest(".review"))) return;
  event.preventDefault();
  control.click();
}

class View {
  #title = el("bdi");
  #details = el("dl", { class: "details" });
  #back = el("a", { "aria-keyshortcuts": "Escape" });
  #stage = new Stage((direction) => this.#step(direction), () => this.#sharpen());
  /** Steps and decisions, one after the other. */
  #queue = Promise.resolve();
  #queued = 0;

  /**
   * @param {Selection} selection
   * @param {import("./keys.js").Rights} rights
   * @param {number} place
   */
  constructor(selection, rights, place) {
    this.selection = selection;
    /** @type {Shown} */
    this.shown = { place, loading: new AbortController() };
    this.panel = reviewPanel(selection, rights, (decision) => this.#decide(decision));
    this.#back.textContent = `‹ ${selection.name}`;
    /** @type {(sign: string, name: string, key: string, click: () => void) => HTMLElement} */
    const tool = (sign, name, key, click) => Object.assign(button(sign, key, click), { ariaLabel: name, title: name });
    /** @type {HTMLElement} */
    this.element = el("div", { class: "viewer" },
      el("div", { class: "tools" }, this.#back,
        tool("−", "Zoom out", "-", () => this.#stage.zoom(0.5)), tool("+", "Zoom in", "+", () => this.#stage.zoom(2)),
        tool("←", "Previous", "ArrowLeft", () => this.#step(-1)), tool("→", "Next", "ArrowRight", () => this.#step(1))),
      this.#stage.element,
      el("div", { class: "side" }, el("h1", {}, this.#title), this.panel.element, this.#details,
        el("button", { type: "button", class: "plain", click: () => this.#save() }, "Save a copy")));
  }

  /**
   * @param {number} place
   * @param {Image | undefined} image None if it is gone.
   */
  show(place, image) {
    if (this.selection.signal.aborted) return;
    this.shown.loading.abort();
    this.shown = { place, image, loading: new AbortController() };
    // Going back leads to the gallery, not through every image.
    this.selection.rewrite(this.selection.viewerAt(place));
    this.#back.setAttribute("href", this.selection.galleryAt(place));
    this.#stage.zoom(0);
    this.#stage.show(...(image ? [] : [placeholder("Gone", "it was received, decided or deleted")]));
    this.#describe();
    if (image) void this.#load(this.shown, image);
  }

  /** Shows what others have done with the image meanwhile. */
  async refresh() {
    const { shown } = this;
    const image = await this.selection.at(shown.place).catch(() => shown.image);
    if (shown !== this.shown || this.#queued || !shown.image) return;
    if (!image) return this.show(shown.place, undefined);
    shown.image = image;
    this.#describe();
  }

  /**
   * @param {Shown} shown
   * @param {Image} image
   */
  async #load(shown, image) {
    const { name } = this.selection;
    const { signal } = shown.loading;
    await every(EVERY_MS, signal, async () => {
      if (shown.inside) return;
      const picture = await pictureOf(name, image, "large", signal).catch((error) => refusal(error));
      if (signal.aborted) return;
      if (picture instanceof Error) return this.#stage.show(placeholder("Trying again", picture.message));
      shown.inside = picture.image;
      this.#stage.show(picture.element);
      this.#describe();
      // The gateway and the browser keep the next one, so it appears at once.
      this.selection.beside(shown.place, 1, 1).then(({ images: [next] }) => next && pictureOf(name, next, "large", signal)).catch(() => undefined);
    });
  }

  /** Zooming shows the original, if the browser can. */
  async #sharpen() {
    const { shown } = this;
    if (!shown.image || shown.isZoomed || !this.#stage.element.querySelector("img") || /\.tiff?$/i.test(shown.image.name)) return;
    shown.isZoomed = true;
    const file = await original(this.selection.name, shown.image, shown.loading.signal).catch(() => undefined);
    const picture = file && await decoded(file.blob, file);
    if (picture && shown === this.shown) this.#stage.show(picture);
  }

  #describe() {
    const { place, image, inside } = this.shown;
    const known = image && { ...inside ?? image, work: image.work };
    refill(this.#title, known ? titleOf(known) : `image ${place}`);
    document.title = `${this.#title.textContent} · Heliograph`;
    refill(this.#details, ...(known ? factsOf(known) : []).flatMap(([name, value]) => [el("dt", {}, name), el("dd", {}, el("bdi", {}, value))]));
    // Nobody decides an image that they have not seen.
    this.panel.offer(inside && image);
  }

  /** @param {1 | -1} direction */
  #step(direction) {
    this.#enqueue(async () => {
      if (!await this.#move(direction)) say(`This is the ${direction > 0 ? "last" : "first"} image.`);
    });
  }

  /** @param {1 | -1} direction */
  async #move(direction) {
    const [next] = (await this.selection.beside(this.shown.place, direction, 1)).images;
    if (next) this.show(next.place, next);
    return next !== undefined;
  }

  /** @param {import("./review.js").Decision} decision */
  #decide(decision) {
    const { image, place } = this.shown;
    if (!image || this.#queued) return;
    this.#enqueue(async () => {
      const outcome = await decision(this.selection, image);
      if (!outcome) return;
      say(outcome);
      // Of an ordered inbox, only newer images are left.
      const direction = !this.selection.state.pool && this.selection.isNewestFirst ? -1 : 1;
      if (!await this.#move(direction) && place === this.shown.place) location.replace(this.selection.galleryAt(0));
    });
  }

  /** @param {() => Promise<void>} work */
  #enqueue(work) {
    if (this.#queued === STEPS_MAX) return;
    this.element.setAttribute("aria-busy", "true");
    this.#queued++;
    this.#queue = this.#queue.then(work).catch((error) => void (this.selection.signal.aborted && error.name === "AbortError" || say(error.message)))
      .finally(() => this.element.setAttribute("aria-busy", `${--this.#queued > 0}`));
  }

  #save() {
    if (!this.shown.image) return;
    original(this.selection.name, this.shown.image).then((file) => {
      const link = el("a", { href: URL.createObjectURL(file.blob), download: titleOf(file) });
      link.click();
      URL.revokeObjectURL(link.href);
    }, (error) => say(error.message));
  }
}

/**
 * @param {Image} image
 * @returns {(string | number | null | undefined)[][]}
 */
function factsOf(image) {
  const { work, modified } = image;
  return [
    ["State", stageOf(image)],
    ["Reason", work?.reason],
    ["Attempts", work?.attempts],
    ["Path", image.path],
    ["Modified", modified === undefined || modified === null ? "" : moment(modified)],
    ["Accepted", moment(image.accepted_ms)],
    ["From", image.from],
    ...Object.entries(image.labels ?? {}).map((label) => ["Label", label.join("=")]),
    ["Type", image.content_type],
    ["Size", `${count(image.bytes)} bytes`],
    ["Place", image.place],
  ].filter(([, value]) => value);
}
