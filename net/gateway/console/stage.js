// Where the viewer shows one picture: it zooms, pans, and notices swipes.

import { el } from "./parts.js";

const SCALE_MAX = 32;
const SWIPE_PIXELS = 50;

export class Stage {
  /** @type {HTMLElement} */
  #sheet = el("div", { class: "sheet" });
  /** @type {HTMLElement} */
  element = el("div", { class: "stage" }, this.#sheet);
  /** @type {Map<number, { x: number, y: number }>} Fingers and buttons that are down. */
  #pointers = new Map();
  /** @type {{ x: number, y: number } | undefined} Where a swipe began. */
  #start;
  #scale = 1;
  #x = 0;
  #y = 0;

  /**
   * @param {(direction: 1 | -1) => void} onSwipe
   * @param {() => void} onZoom
   */
  constructor(onSwipe, onZoom) {
    this.onZoom = onZoom;
    const { element } = this;
    element.addEventListener("wheel", (event) => {
      event.preventDefault();
      this.zoom(2 ** (-Math.sign(event.deltaY) * Math.min(Math.abs(event.deltaY), 100) / 200), this.#pointOf(event));
    }, { passive: false });
    // Otherwise Chromium takes a swipe for a fling, and the next tap only stops that.
    element.addEventListener("touchmove", (event) => event.preventDefault(), { passive: false });
    element.addEventListener("dblclick", (event) => this.zoom(this.#scale > 1 ? 0 : 3, this.#pointOf(event)));
    element.addEventListener("pointerdown", (event) => {
      element.setPointerCapture(event.pointerId);
      this.#pointers.set(event.pointerId, this.#pointOf(event));
      this.#start = this.#pointers.size === 1 && this.#scale === 1 ? this.#pointOf(event) : undefined;
    });
    element.addEventListener("pointermove", (event) => this.#onMove(event));
    element.addEventListener("pointercancel", (event) => this.#pointers.delete(event.pointerId));
    element.addEventListener("pointerup", (event) => {
      const [start, end] = [this.#start, this.#pointOf(event)];
      if (!this.#pointers.delete(event.pointerId) || !start) return;
      const across = start.x - end.x;
      if (Math.abs(across) > Math.max(SWIPE_PIXELS, Math.abs(start.y - end.y))) onSwipe(across > 0 ? 1 : -1);
    });
  }

  /**
   * Shows something else at the same zoom.
   * @param {Node[]} content
   */
  show(...content) {
    this.#sheet.replaceChildren(...content);
  }

  /**
   * @param {number} factor 0 shows the whole picture.
   * @param {{ x: number, y: number }} [still] The point that stays where it is, from the centre.
   */
  zoom(factor, still = { x: 0, y: 0 }) {
    const scale = Math.min(SCALE_MAX, Math.max(1, this.#scale * factor));
    const growth = scale / this.#scale;
    this.#scale = scale;
    this.#moveTo(still.x + (this.#x - still.x) * growth, still.y + (this.#y - still.y) * growth);
    if (scale > 1) this.onZoom();
  }

  /** @param {PointerEvent} event */
  #onMove(event) {
    const [before, now] = [this.#pointers.get(event.pointerId), this.#pointOf(event)];
    if (!before) return;
    this.#pointers.set(event.pointerId, now);
    const other = [...this.#pointers.values()].find((point) => point !== now);
    if (!other) return this.#moveTo(this.#x + now.x - before.x, this.#y + now.y - before.y);
    this.zoom(Math.hypot(now.x - other.x, now.y - other.y) / (Math.hypot(before.x - other.x, before.y - other.y) || 1), other);
  }

  /**
   * @param {number} x
   * @param {number} y
   */
  #moveTo(x, y) {
    const within = (/** @type {number} */ shift, /** @type {number} */ side) => Math.sign(shift) * Math.min(Math.abs(shift), (this.#scale - 1) * side / 2);
    [this.#x, this.#y] = [within(x, this.element.clientWidth), within(y, this.element.clientHeight)];
    this.#sheet.style.transform = `translate(${this.#x}px, ${this.#y}px) scale(${this.#scale})`;
    this.element.classList.toggle("zoomed", this.#scale > 1);
  }

  /** @param {MouseEvent} event */
  #pointOf(event) {
    const { left, top, width, height } = this.element.getBoundingClientRect();
    return { x: event.clientX - left - width / 2, y: event.clientY - top - height / 2 };
  }
}
